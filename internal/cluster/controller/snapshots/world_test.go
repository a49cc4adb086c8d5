package snapshots

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/colddata"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

var shop = location{namespace: "shop", class: "backed"}

// world has a fake API server, and a bucket that lists the unencrypted volume "data" with the ID "id".
type world struct {
	*runner
	t       *testing.T
	state   atomic.Pointer[rules.State]
	catalog *catalogue.Client
	now     time.Time
	events  map[string]string // the messages of each reason
}

// directCache is a cache that is never stale, and has no informers.
type directCache struct {
	cache.Informers
	client.Reader
}

func newWorld(t *testing.T) *world {
	kinds := kruntime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), appsv1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds),
		snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	// The default tracker cannot compute the managed fields of unsigned integers.
	tracker := clienttesting.NewObjectTracker(kinds, serializer.NewCodecFactory(kinds).UniversalDecoder())
	api := fake.NewClientBuilder().WithScheme(kinds).WithObjectTracker(tracker).WithStatusSubresource(&v1alpha1.Snapshot{}).Build()
	b := bucket.New(faulty.New(), bucket.Config{})
	w := &world{t: t, catalog: &catalogue.Client{Bucket: b, Volume: "id"}, now: time.Unix(1e9, 0), events: map[string]string{}}
	state := func() *rules.State { return w.state.Load() }
	w.runner = &runner{imports: loops.NewTrigger(&loops.Set{}, locationsInUse),
		Live: api, Cached: directCache{Reader: api}, Logger: slog.New(slog.DiscardHandler), State: state,
		Access: &access.Client{Live: api, State: state,
			OpenBucket: func(_, _ string) *bucket.Bucket { return b }},
		Record: func(_ context.Context, _ rules.Object, e rules.Event) { w.events[e.Reason] += e.Message }}
	class := v1alpha1.VolumeClassSpec{}
	class.Bucket.URL, class.Snapshots.Keep = "s3://b", new(1)
	w.state.Store(&rules.State{Classes: map[string]v1alpha1.VolumeClassSpec{shop.class: class}})
	require.NoError(t, w.inventory(shop).Register(t.Context(), inventory.Volume{Name: "data", ID: "id"}, ""))
	w.create(&v1alpha1.SnapshotSchedule{Namespace: "shop", Name: "nightly",
		Spec: v1alpha1.SnapshotScheduleSpec{SnapshotSpec: v1alpha1.SnapshotSpec{Volumes: []string{"data"}},
			Schedule: "@daily", Keep: v1alpha1.Keep{Last: new(v1alpha1.Count(1))}}})
	return w
}

func (w *world) create(o client.Object) { require.NoError(w.t, w.Live.Create(w.t.Context(), o)) }

// addSnapshot stores an empty snapshot as a group, and applies retention as the controller then does.
// schedule may be empty.
func (w *world) addSnapshot(name, schedule string) {
	w.storeGroup(w.catalog, name, schedule)
	source := volume.NewObject("shop", "data", shop.class, 1<<30, 1)
	source.Status.ID = "id"
	before := w.State().Volumes
	w.State().Volumes = append(before, source)
	defer func() { w.State().Volumes = before }()
	if schedule == "" {
		require.NoError(w.t, w.pruneByClass(w.t.Context(), w.snapshot(name)))
	} else {
		require.NoError(w.t, w.prune(w.t.Context(), w.snapshot(name)))
	}
}

// storeGroup stores an empty snapshot of a volume named "data" as a group, and creates its Snapshot.
func (w *world) storeGroup(catalog *catalogue.Client, name, schedule string) {
	t, ctx := w.t, w.t.Context()
	w.now = w.now.Add(time.Minute)
	begun, err := catalog.Begin(ctx, catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }})
	require.NoError(t, err)
	_, err = catalog.Bucket.PutNew(ctx, catalog.Volume.Manifest(begun.Number), bucket.Bytes([]byte("manifest")))
	require.NoError(t, err)
	_, err = catalog.Commit(ctx, &pack.Manifest{Number: begun.Number, Time: w.now}, 0)
	require.NoError(t, err)
	members := []inventory.Member{{Volume: "data", ID: catalog.Volume, Number: begun.Number}}
	require.NoError(t, w.inventory(shop).Add(ctx, inventory.Group{Name: name, Schedule: schedule, Time: w.now, Members: members}))
	require.NoError(t, w.mirror(ctx, shop))
}

// snapshot returns a Snapshot object, which is empty if it does not exist.
func (w *world) snapshot(name string) *v1alpha1.Snapshot {
	o := &v1alpha1.Snapshot{}
	require.NoError(w.t, client.IgnoreNotFound(w.Live.Get(w.t.Context(), client.ObjectKey{Namespace: "shop", Name: name}, o)))
	return o
}

// requestDeletion does what kubectl remora snapshot delete does, and reconciles the Snapshot once.
func (w *world) requestDeletion(name string) error {
	o := w.snapshot(name)
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationDeleteData, "true")
	require.NoError(w.t, w.Live.Update(w.t.Context(), o))
	_, err := w.reconcileSnapshot(w.t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(o)})
	return err
}

// restorable returns the names of the groups that can be restored.
func (w *world) restorable() (names []string) {
	inv, err := w.inventory(shop).Read(w.t.Context())
	require.NoError(w.t, err)
	for _, g := range inv.Groups {
		if !g.Deleting && w.stored(g.Members[0].Number) {
			names = append(names, g.Name)
		}
	}
	return names
}

func (w *world) stored(n pack.Number) bool {
	c, err := w.catalog.Catalogue(w.t.Context())
	require.NoError(w.t, err)
	return c.Find(n) != nil
}

func contentOf(snapshot string) *snapv1.VolumeSnapshotContent {
	return &snapv1.VolumeSnapshotContent{Name: "imported",
		Spec: snapv1.VolumeSnapshotContentSpec{Driver: pvc.Driver, DeletionPolicy: snapv1.VolumeSnapshotContentRetain,
			VolumeSnapshotRef: corev1.ObjectReference{Namespace: "shop", Name: "golden"},
			Source:            snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("shop/backed/" + snapshot)}}}
}

// pendingRestore returns the Volume of a claim with the annotation "from", before its first mount.
func pendingRestore(from string) *v1alpha1.VolumeObject {
	o := volume.NewObject("shop", "restored", shop.class, 1<<30, 1)
	o.Status.ID, o.Spec.From = "restored-id", from
	return o
}

// lazyRestore returns a mounted Volume that still downloads its content.
func lazyRestore(from string) *v1alpha1.VolumeObject {
	o := pendingRestore("")
	o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumeReady, from
	o.Status.Cold = v1alpha1.ColdStatus{Class: shop.class, Bucket: "s3://b"}
	return o
}

func (w *world) coldData() *colddata.Reconciler {
	return colddata.New(colddata.Config{Live: w.Live, Cached: w.Cached, State: w.State, Inventory: w.Access.Inventory})
}
