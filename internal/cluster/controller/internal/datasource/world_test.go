package datasource

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mrand "math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	uid     = "00000000-0000-0000-0000-000000000001"
	content = inventory.ContentPrefix + uid
)

// world has a ready VolumeSnapshot prod/monday of a volume with a random history, and one bucket for
// each namespace.
type world struct {
	Config
	t      *testing.T
	state  rules.State
	files  string // a description of the snapshot's files
	events string
	// flaky makes every second update fail, like a controller that stops before it records a step.
	flaky bool
}

func newWorld(t *testing.T) *world {
	w, kinds, updates := &world{t: t}, kruntime.NewScheme(), 0
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	// The default tracker cannot compute the managed fields of unsigned integers.
	tracker := clienttesting.NewObjectTracker(kinds, serializer.NewCodecFactory(kinds).UniversalDecoder())
	api := fake.NewClientBuilder().WithScheme(kinds).WithObjectTracker(tracker).
		WithStatusSubresource(&snapv1.VolumeSnapshotContent{}).WithInterceptorFuncs(interceptor.Funcs{
		Update: func(ctx context.Context, c client.WithWatch, o client.Object, _ ...client.UpdateOption) error {
			if updates++; w.flaky && updates%2 == 1 {
				return errors.New("the update was lost")
			}
			return c.Update(ctx, o)
		}}).Build()
	buckets := map[string]*bucket.Bucket{"prod": bucket.New(faulty.New(), bucket.Config{}), "staging": bucket.New(faulty.New(), bucket.Config{})}
	w.state.Classes = map[string]v1alpha1.VolumeClassSpec{"backed": {ClusterPolicy: v1alpha1.ClusterPolicy{Bucket: v1alpha1.BucketSpec{URL: "s3://b"}}}}
	w.Config = Config{Live: api, Cached: api, State: func() *rules.State { return &w.state }, Logger: slog.New(slog.DiscardHandler),
		Record: func(_ context.Context, _ rules.Object, e rules.Event) { w.events += e.Message + "\n" },
		Inventory: func(namespace, _ string) *inventory.Client {
			return &inventory.Client{Bucket: buckets[namespace], Tenant: namespace, Guard: protection.NewGuard(api, namespace),
				Key: func(ctx context.Context, v inventory.Volume, _ [][]byte) ([]byte, error) {
					s := get(w, v1alpha1.KeysNamespace, volume.KeySecret(string(v.ID)), &corev1.Secret{})
					require.Equal(t, namespace, s.Labels[volume.LabelKeyNamespace])
					return w.Keys.Read(ctx, s)
				}}
		}}
	w.upload("source", content)
	w.create(&corev1.Namespace{Name: "prod"})
	w.create(&snapv1.VolumeSnapshot{Namespace: "prod", Name: "monday", UID: uid,
		Status: &snapv1.VolumeSnapshotStatus{BoundVolumeSnapshotContentName: new(content)}})
	w.addContent(content, uid, snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("prod/backed/" + content)})
	require.True(t, needs.ContentReady(w.reconcileContent(content)), w.events)
	return w
}

// upload stores a volume's snapshot as a group. The history belongs to another tenant, so its snapshot is copied.
func (w *world) upload(id pack.Volume, group string) {
	t, ctx, in := w.t, w.t.Context(), w.Inventory("prod", "")
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(5, 5)))
	defer h.Stop()
	for range 60 {
		h.Step()
	}
	keys, err := seal.New(h.Key(), "tenant")
	require.NoError(t, err)
	keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		owner, err := upload.OwnerOf(h.Group().Store().Exporter, i)
		return owner.Salt, err
	})
	cfg := upload.Config{Bucket: bucket.New(faulty.New(), bucket.Config{}), Volume: id, Keys: keys, Size: 2 << 30,
		FS: vfs.NewMem(), Rand: rand.Reader, Now: time.Now, Logger: w.Logger}
	_, err = snapshot.Create(ctx, cfg, h.Group(), func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) })
	require.NoError(t, err)
	from := stored{catalog: cfg.Catalogue()}
	cfg.Bucket, cfg.Name, w.files = in.Bucket, "prod/data", h.Now()
	cfg.Keys, err = NewVolumes(w.Config).ensureKey(ctx, pvc.SnapshotHandle{Namespace: "prod", Name: string(id)})
	require.NoError(t, err)
	_, err = from.browser().Copy(ctx, 1, cfg)
	require.NoError(t, err)
	require.NoError(t, in.Register(ctx, inventory.Volume{Name: "data", ID: id, KeyID: cfg.Keys.ID()}, ""))
	require.NoError(t, in.Add(ctx, inventory.Group{Name: group, Time: time.Now(), Members: []inventory.Member{{ID: id, Number: 1}}}))
}

func (w *world) create(o client.Object) { require.NoError(w.t, w.Live.Create(w.t.Context(), o)) }

func (w *world) save(o client.Object) { require.NoError(w.t, w.Live.Update(w.t.Context(), o)) }

// get leaves o empty if the object does not exist.
func get[T client.Object](w *world, namespace, name string, o T) T {
	require.NoError(w.t, client.IgnoreNotFound(w.Live.Get(w.t.Context(), client.ObjectKey{Namespace: namespace, Name: name}, o)))
	return o
}

func (w *world) addContent(name string, of types.UID, source snapv1.VolumeSnapshotContentSource) {
	w.create(&snapv1.VolumeSnapshotContent{Name: name, Finalizers: []string{contentFinalizer},
		Spec: snapv1.VolumeSnapshotContentSpec{Driver: pvc.Driver, DeletionPolicy: snapv1.VolumeSnapshotContentDelete,
			VolumeSnapshotRef: corev1.ObjectReference{Namespace: "prod", UID: of}, Source: source}})
}

func (w *world) reconcileContent(name string) *snapv1.VolumeSnapshotContent {
	_, err := (&Contents{Config: w.Config}).Reconcile(w.t.Context(), reconcile.Request{Name: name})
	require.NoError(w.t, err)
	return get(w, "", name, &snapv1.VolumeSnapshotContent{})
}

// deleteContent does what the snapshot-controller does after the VolumeSnapshot was deleted.
func (w *world) deleteContent(policy snapv1.DeletionPolicy) { w.deleteNamedContent(content, policy) }

func (w *world) deleteNamedContent(name string, policy snapv1.DeletionPolicy) {
	c := get(w, "", name, &snapv1.VolumeSnapshotContent{})
	c.Annotations, c.Spec.DeletionPolicy = map[string]string{needs.AnnotationBeingDeleted: "yes"}, policy
	w.save(c)
	require.NoError(w.t, w.Live.Delete(w.t.Context(), c))
	require.Empty(w.t, w.reconcileContent(name).Name, w.events)
}

// addVolume creates a Volume that restores the VolumeSnapshot.
func (w *world) addVolume(namespace string) *v1alpha1.VolumeObject {
	o := volume.NewObject(namespace, "restored", "backed", 2<<30, 3)
	o.Status.ID, o.Status.Source = uid, v1alpha1.SourceStatus{Kind: v1alpha1.SourceVolumeSnapshot, Namespace: "prod", Name: "monday"}
	w.create(o)
	return o
}

// settle reconciles a Volume repeatedly, each time with a new controller, and returns the result.
func (w *world) settle(o *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	w.flaky = true
	for range 6 {
		_, _ = NewVolumes(w.Config).Reconcile(w.t.Context(), pvc.HandleOf(o)) // failures are events
	}
	w.flaky = false
	return get(w, o.Namespace, o.Name, &v1alpha1.VolumeObject{})
}

// requireFiles reads spec.from as a sidecar of the Volume's namespace would.
func (w *world) requireFiles(o *v1alpha1.VolumeObject) *catalogue.Client {
	id, number, _ := strings.Cut(o.Spec.From, "@")
	catalog, n, err := w.Inventory(o.Namespace, "").Find(w.t.Context(), id, number)
	require.NoError(w.t, err, w.events)
	require.NoError(w.t, stored{catalog: catalog}.browser().Read(w.t.Context(), pack.Snapshot{Number: n}, func(im cachefs.Image) error {
		require.Equal(w.t, w.files, replicationtest.DescribeFS(w.t, cachefs.ReadOnly(im, catalog.Keys)))
		return nil
	}))
	return catalog
}

func (w *world) packs(namespace string) (n int) {
	require.NoError(w.t, w.Inventory(namespace, "").Bucket.List(w.t.Context(), pack.Volumes, func(o bucket.Object) {
		n += strings.Count(o.Key, "/pack/")
	}))
	return n
}
