package deliver

import (
	"hash/maphash"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

const (
	system = "remora-system"
	key    = "0123456789abcdef0123456789abcdef"
)

// world has the nodes n1 to n4, and one volume on the first three.
type world struct {
	*deliverer
	t     *testing.T
	state *rules.State
	o     *v1alpha1.VolumeObject
}

func newWorld(t *testing.T, change func(*v1alpha1.VolumeObject)) *world {
	scheme := runtime.NewScheme()
	require.NoError(t, corev1.AddToScheme(scheme))
	v1alpha1.AddToScheme(scheme)
	keys, err := seal.New([]byte(key), "")
	require.NoError(t, err)
	o := volumetest.Ready("db-0", "n1", "n2", "n3")
	o.Status.KeyID = keys.ID()
	change(o)
	api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(o).Build()
	w := &world{t: t, o: o, deliverer: &deliverer{seed: maphash.MakeSeed(), Live: api, Cached: api, Namespace: system,
		Identity: delivery.NewIdentity([]byte("seed")), Refusals: prometheus.NewCounter(prometheus.CounterOpts{Name: "refusals"})},
		state: &rules.State{Volumes: []*v1alpha1.VolumeObject{o}, Tenants: map[string]*corev1.Namespace{
			"shop": {ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.Unix(1e9, 0)}}}}}
	for _, node := range []string{"n1", "n2", "n3", "n4"} {
		require.NoError(t, api.Create(t.Context(), requestsOf(node, nil)))
	}
	return w
}

func keyOf(node string) recoverykey.Private { return recoverykey.Derive([32]byte{1: node[1]}) }

func requestsOf(node string, items map[delivery.Item]delivery.Request) *corev1.ConfigMap {
	return delivery.Requests{Recipient: keyOf(node).Public().String(), Items: items}.ConfigMap(system, node)
}

func (w *world) storeKey(tenant, id string, created time.Time) {
	secret := volumekey.NewSecret(system, tenant, id)
	secret.Data, secret.CreationTimestamp = volumekey.Plain([]byte(key)), metav1.NewTime(created)
	require.NoError(w.t, w.Live.Create(w.t.Context(), secret))
}

// received runs the loop, and returns a node's entry for an item with its data.
func (w *world) received(node string, item delivery.Item) (delivery.Entry, delivery.Data) {
	for task := range w.makePlans(w.state) {
		_, err := w.reconcile(w.t.Context(), task)
		require.NoError(w.t, err)
	}
	var m corev1.ConfigMap
	require.NoError(w.t, w.Live.Get(w.t.Context(), client.ObjectKey{Namespace: system, Name: delivery.Name(node)}, &m))
	e := delivery.Parse[delivery.Delivery](&m).Entries[item]
	if e.Data == nil {
		return e, nil
	}
	data, err := delivery.Decrypt(keyOf(node), node, item, e.Data)
	require.NoError(w.t, err)
	return e, data
}

func (w *world) ask(node string, item delivery.Item, r delivery.Request, offer delivery.Data) (delivery.Entry, delivery.Data) {
	var err error
	r.ID, r.Volume = volume.NewID(), w.o.Name
	r.Offer, err = delivery.Encrypt(w.Identity.Offers.Public(), node, item, offer)
	require.NoError(w.t, err)
	require.NoError(w.t, w.Live.Update(w.t.Context(), requestsOf(node, map[delivery.Item]delivery.Request{item: r})))
	return w.received(node, item)
}

func TestOnlyReplicasGetTheKeyAndTheCredentials(t *testing.T) {
	w := newWorld(t, func(o *v1alpha1.VolumeObject) {
		o.Status.Witness, o.Status.Members[2].Witness = "n3", true
		o.Status.Grants = v1alpha1.Grants{Nodes: []string{"n4"}, Classes: []string{"backed"}}
	})
	w.storeKey("shop", w.o.ID(), time.Now())
	w.state.Buckets = map[string]rules.ClassBucket{"backed": {Wanted: v1alpha1.BucketSpec{URL: "s3://b", Secret: "bucket"}}}
	require.NoError(t, w.Live.Create(t.Context(), &corev1.Secret{Namespace: system, Name: "bucket",
		Data: delivery.Data{"AWS_ACCESS_KEY_ID": []byte("a"), "unrelated": []byte("b")}}))
	for item, want := range map[delivery.Item]delivery.Data{delivery.Key.Of("shop", w.o.ID()): volumekey.Plain([]byte(key)),
		delivery.Credentials.Of(system, "bucket"): {"AWS_ACCESS_KEY_ID": []byte("a")}} {
		for node, want := range map[string]delivery.Data{"n1": want, "n2": want, "n3": nil, "n4": nil} {
			_, got := w.received(node, item)
			require.Equal(t, want, got, "%s on %s", item, node)
		}
	}
	_, share := w.received("n3", delivery.Share.Of("shop", w.o.ID()))
	require.EqualValues(t, volumekey.Split([]byte(key), "n3"), share[delivery.FieldShare])

	w.o.Status.Nodes, w.o.Status.Members = w.o.Status.Nodes[:1], w.o.Status.Members[:1]
	_, revoked := w.received("n2", delivery.Key.Of("shop", w.o.ID()))
	require.Nil(t, revoked)
}

func TestTheFirstKeyOfAGrantedNodeCounts(t *testing.T) {
	w := newWorld(t, func(o *v1alpha1.VolumeObject) { o.Status.KeyID = "" })
	item, other := delivery.Offer.Of("shop", w.o.ID()), volumekey.Plain(make([]byte, 32))
	e, _ := w.ask("n4", item, delivery.Request{}, other)
	require.Equal(t, delivery.NotGranted, e.Outcome)
	e, _ = w.ask("n1", item, delivery.Request{}, volumekey.Plain([]byte(key)))
	require.Equal(t, delivery.Stored, e.Outcome)
	_, got := w.ask("n2", item, delivery.Request{}, other)
	require.EqualValues(t, volumekey.Plain([]byte(key)), got)
	_, got = w.ask("n4", item, delivery.Request{}, other)
	require.Nil(t, got)
}

func TestTwoNodesRecoverALostKey(t *testing.T) {
	w := newWorld(t, func(*v1alpha1.VolumeObject) {})
	offer := func(node, key string) delivery.Outcome {
		e, _ := w.ask(node, delivery.Offer.Of("shop", w.o.ID()), delivery.Request{KeyID: w.o.Status.KeyID},
			delivery.Data{delivery.FieldShare: volumekey.Split([]byte(key), node)})
		return e.Outcome
	}
	require.Equal(t, delivery.Missing, offer("n1", key), "one node is not enough")
	require.Equal(t, delivery.Missing, offer("n2", "another key, which has 32 bytes."))
	require.NotEqual(t, delivery.Missing, offer("n3", key))
	_, got := w.received("n2", delivery.Key.Of("shop", w.o.ID()))
	require.EqualValues(t, volumekey.Plain([]byte(key)), got)
}

func TestSourceKeys(t *testing.T) {
	w := newWorld(t, func(o *v1alpha1.VolumeObject) { o.Status.Grants.From = "old@latest" })
	w.storeKey("shop", "own", time.Now())
	w.storeKey("bank", "foreign", time.Now())
	w.storeKey("shop", "earlier", time.Unix(1e8, 0))
	public, file, err := recoverykey.Generate()
	require.NoError(t, err)
	require.NoError(t, w.Live.Create(t.Context(), &corev1.Secret{Data: delivery.Data{"recovery.key": file},
		Namespace: system, Name: recoverykey.Secret}))
	gets := func(node, id, wrappedFor string) bool {
		wrapped, err := public.Wrap(wrappedFor, id, []byte(key))
		require.NoError(t, err)
		_, data := w.ask(node, delivery.SourceKey.Of("shop", id), delivery.Request{Wrapped: [][]byte{wrapped}}, nil)
		return data != nil
	}
	require.True(t, gets("n1", "own", "shop"))
	require.False(t, gets("n4", "own", "shop"))
	require.False(t, gets("n1", "foreign", "shop"))
	require.False(t, gets("n1", "elsewhere", "bank"))
	require.True(t, gets("n1", "elsewhere", "shop"))
	require.False(t, gets("n1", "earlier", "shop"), "the key is older than the namespace")
	w.state.Tenants["shop"].Annotations = map[string]string{v1alpha1.AnnotationInheritSnapshots: "true"}
	require.True(t, gets("n1", "earlier", "shop"))

	w.o.Status.Grants.From = ""
	require.NoError(t, w.Live.Update(t.Context(), w.o))
	require.False(t, gets("n2", "own", "shop"), "the restore has ended")
}
