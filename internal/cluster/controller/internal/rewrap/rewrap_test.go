package rewrap

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey/transittest"
	"github.com/remora-storage/remora/volume/health"
)

const key = "the volume's key"

type world struct {
	rewrapper
	t      *testing.T
	server *transittest.Server
	writes int // that succeed before the API server fails
	state  rules.State
}

// newWorld has one unwrapped key, in both namespaces.
func newWorld(t *testing.T) *world {
	w := &world{t: t, server: transittest.Start(t), writes: 1000}
	write := func(do func() error) error {
		if w.writes--; w.writes < 0 {
			return errors.New("connection refused")
		}
		return do()
	}
	kinds := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	// The default tracker cannot compute the managed fields of unsigned integers.
	tracker := clienttesting.NewObjectTracker(kinds, serializer.NewCodecFactory(kinds).UniversalDecoder())
	objects := fake.NewClientBuilder().WithScheme(kinds).WithObjectTracker(tracker).WithInterceptorFuncs(interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			return write(func() error { return c.Create(ctx, o, opts...) })
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.DeleteOption) error {
			return write(func() error { return c.Delete(ctx, o, opts...) })
		}}).Build()
	w.Config = Config{Live: objects, Cached: objects, Namespaces: [2]string{"system", "keys"},
		Metrics: NewMetrics(prometheus.NewRegistry()), Logger: slog.New(slog.DiscardHandler)}
	for _, namespace := range w.Namespaces {
		s := &corev1.Secret{Namespace: namespace, Name: "volume-1"}
		require.NoError(t, w.Service.Write(t.Context(), s, []byte(key)))
		require.NoError(t, objects.Create(t.Context(), s))
	}
	w.use("transit/remora")
	return w
}

func (w *world) use(transitKey string) {
	var err error
	w.Service, err = volumekey.New(volumekey.Config{Address: w.server.URL, Key: transitKey, TokenFile: w.server.TokenFile})
	require.NoError(w.t, err)
}

// stored checks that all Secrets hold the key, and returns their versions.
func (w *world) stored() (versions []volumekey.Version) {
	var all corev1.SecretList
	require.NoError(w.t, w.Live.List(w.t.Context(), &all))
	for i := range all.Items {
		got, err := w.Service.Read(w.t.Context(), &all.Items[i])
		require.NoError(w.t, err)
		require.Equal(w.t, key, string(got))
		versions = append(versions, volumekey.VersionOf(&all.Items[i]))
	}
	return versions
}

func (w *world) reason() string { return w.round(w.t.Context(), &w.state).Reason }

func TestKeysFollowTheKeyService(t *testing.T) {
	w := newWorld(t)
	both := func(v volumekey.Version) []volumekey.Version { return []volumekey.Version{v, v} }
	w.state.Nodes = map[string]rules.Node{"old": {Report: &health.Node{}}}
	require.Equal(t, "RewrapFailed", w.reason())
	require.Equal(t, both(""), w.stored(), "one plugin could not read a wrapped key")
	w.state.Nodes["old"].Report.KeyService = true
	require.Equal(t, "KeysRewrapped", w.reason())
	require.Equal(t, both("transit/remora vault:v1"), w.stored())

	w.server.Change(func(s *transittest.State) { s.Version, s.Sealed = 2, true })
	require.Equal(t, "KeyServiceUnusable", w.reason())
	w.server.Change(func(s *transittest.State) { s.Sealed = false })
	require.Equal(t, "KeysRewrapped", w.reason())
	w.server.Change(func(s *transittest.State) { s.MinVersion = 2 })
	require.Equal(t, both("transit/remora vault:v2"), w.stored())

	w.use(volumekey.Unwrapped)
	require.Equal(t, "KeysRewrapped", w.reason())
	require.Equal(t, both(""), w.stored())
}

func TestAKeySurvivesAFailureAtEveryWrite(t *testing.T) {
	for writes := range 6 {
		w := newWorld(t)
		w.writes = writes
		require.Equal(t, "RewrapFailed", w.reason())
		require.NotEmpty(t, w.stored())
		w.writes = 1000
		require.Equal(t, "KeysRewrapped", w.reason())
		require.NotEmpty(t, w.stored())
		require.NotContains(t, w.stored(), volumekey.Version(""), "after %d writes", writes)
	}
}

func TestTheKeyOfARestoreInProgressIsRewrapped(t *testing.T) {
	w := newWorld(t)
	restoring := &v1alpha1.VolumeObject{Status: v1alpha1.VolumeObjectStatus{ID: "2", AssignedNode: "n1"}}
	unencrypted := &v1alpha1.VolumeObject{Status: v1alpha1.VolumeObjectStatus{ID: "3", AssignedNode: "n1"}}
	w.state.Volumes = []*v1alpha1.VolumeObject{restoring, unencrypted}
	s := &corev1.Secret{Namespace: "system", Name: "volume-2"}
	require.NoError(t, w.Service.Write(t.Context(), s, []byte(key)))
	require.NoError(t, w.Live.Create(t.Context(), s))

	w.server.Change(func(s *transittest.State) { s.Version = 2 })
	require.Equal(t, "KeysRewrapped", w.reason())
	w.server.Change(func(s *transittest.State) { s.MinVersion = 2 })
	require.Len(t, w.stored(), 4)
}

func TestAKeyThatTheCacheLacksIsRewrapped(t *testing.T) {
	w := newWorld(t)
	require.Equal(t, "KeysRewrapped", w.reason())
	require.NoError(t, w.Live.Create(t.Context(), &v1alpha1.VolumeObject{Namespace: "shop", Name: "new",
		Status: v1alpha1.VolumeObjectStatus{ID: "2", KeyID: "key"}}))
	s := &corev1.Secret{Namespace: "system", Name: "volume-2"}
	require.NoError(t, w.Service.Write(t.Context(), s, []byte(key)))
	require.NoError(t, w.Live.Create(t.Context(), s))

	w.server.Change(func(s *transittest.State) { s.Version = 2 })
	require.Equal(t, "KeysRewrapped", w.reason())
	w.server.Change(func(s *transittest.State) { s.MinVersion = 2 })
	require.Len(t, w.stored(), 4)
}

func TestAKeyThatIsBeingDeletedIsNotRecreated(t *testing.T) {
	w := newWorld(t)
	require.Equal(t, "KeysRewrapped", w.reason())
	require.NoError(t, w.Live.Delete(t.Context(), &corev1.Secret{Namespace: "system", Name: "volume-1"}))
	w.server.Change(func(s *transittest.State) { s.Version = 2 })
	require.Equal(t, "KeysRewrapped", w.reason())
	require.Equal(t, []volumekey.Version{"transit/remora vault:v2"}, w.stored())
}

func TestSecretsThatDifferAreKept(t *testing.T) {
	w := newWorld(t)
	var s corev1.Secret
	require.NoError(t, w.Live.Get(t.Context(), client.ObjectKey{Namespace: "keys", Name: "volume-1"}, &s))
	s.Data["key"] = volumekey.Format([]byte("another key"))
	require.NoError(t, w.Live.Update(t.Context(), &s))
	before := w.writes
	require.Contains(t, w.round(t.Context(), &w.state).Message, "differ")
	require.Equal(t, before, w.writes)
}

func TestAProblemIsPublishedUntilItEnds(t *testing.T) {
	w := newWorld(t)
	problem := func(sealed bool) string {
		w.server.Change(func(s *transittest.State) { s.Sealed = sealed })
		require.NoError(t, w.publish(t.Context(), w.round(t.Context(), &w.state)))
		var m corev1.ConfigMap
		require.NoError(t, w.Live.Get(t.Context(), client.ObjectKey{Namespace: "keys", Name: health.KeyServiceCheck}, &m))
		return m.Data[health.KeyServiceProblem]
	}
	require.Contains(t, problem(true), "sealed")
	require.Empty(t, problem(false))
}

func TestAPanicEndsOnlyItsRound(t *testing.T) {
	w := newWorld(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w.State = func() *rules.State { return &w.state }
	w.Live = interceptor.NewClient(w.Live.(client.WithWatch), interceptor.Funcs{
		List: func(context.Context, client.WithWatch, client.ObjectList, ...client.ListOption) error {
			stop()
			panic("a bug")
		}})
	w.Cached = w.Live
	require.NotPanics(t, func() { Run(ctx, w.Config) })
}
