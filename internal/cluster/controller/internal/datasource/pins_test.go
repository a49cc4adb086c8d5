package datasource

import (
	"testing"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

// repairCatalog loses the source's catalog, and rebuilds it without a hold.
func (w *world) repairCatalog() {
	ctx := w.t.Context()
	source, _, err := w.Inventory("prod", "").Find(ctx, "source", "1")
	require.NoError(w.t, err)
	require.NoError(w.t, source.Bucket.Delete(ctx, source.Volume.Catalogue()))
	_, err = bucketrepair.Run(ctx, bucketrepair.Config{Source: source, Tenant: "prod", Name: "data"})
	require.NoError(w.t, err)
}

// outsider returns the inventory as a process sees it that cannot read the cluster's objects.
func (w *world) outsider() *inventory.Client {
	in := w.Inventory("prod", "")
	return &inventory.Client{Bucket: in.Bucket, Tenant: in.Tenant, Key: in.Key}
}

// dependents puts a bound Volume into each state in which it needs its source.
var dependents = map[string]func(*world, *v1alpha1.VolumeObject){
	"never mounted": func(*world, *v1alpha1.VolumeObject) {},
	"read-only": func(w *world, o *v1alpha1.VolumeObject) {
		o.Spec.ReadOnly = true
		w.save(o)
	},
	"downloading": func(w *world, o *v1alpha1.VolumeObject) {
		require.NoError(w.t, w.requireFiles(o).PinForever(w.t.Context(), 1, o.ID(), "the sidecar"))
		o.Status.Phase, o.Status.OwnerUID = v1alpha1.VolumeReady, "pod"
		w.save(o)
	},
	"deleted": func(w *world, o *v1alpha1.VolumeObject) {
		w.state.Tombstones = []*corev1.ConfigMap{volume.Tombstone{Volume: o}.ConfigMap("")}
		w.create(w.state.Tombstones[0])
		require.NoError(w.t, w.Live.Delete(w.t.Context(), o))
	},
}

func TestALostPinComesBack(t *testing.T) {
	for name, become := range dependents {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			o := w.settle(w.addVolume("prod"))
			become(w, o)
			w.deleteContent(snapv1.VolumeSnapshotContentDelete)
			w.repairCatalog()
			w.settle(o)
			require.NoError(t, w.outsider().Retire(t.Context()))
			w.requireFiles(o)
			require.Contains(t, w.events, "had lost the pin")
		})
	}
}

func TestAMissingPinPermitsNoDeletion(t *testing.T) {
	for name, become := range dependents {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			o := w.settle(w.addVolume("prod"))
			become(w, o)
			w.repairCatalog()
			w.deleteContent(snapv1.VolumeSnapshotContentDelete)
			w.requireFiles(o)
		})
	}
}

func TestALostCatalogIsReportedOnTheClaim(t *testing.T) {
	w := newWorld(t)
	o := w.settle(w.addVolume("prod"))
	source := w.requireFiles(o)
	require.NoError(t, source.Bucket.Delete(t.Context(), source.Volume.Catalogue()))
	require.NotZero(t, w.settle(o).Status.Source)
	require.Contains(t, w.events, "remora bucket repair")
}

// addOrdinaryContent lists the world's snapshot as the Snapshot "monday" instead, and binds a content
// of that name to it.
func (w *world) addOrdinaryContent() {
	ctx, in := w.t.Context(), w.Inventory("prod", "")
	members := []inventory.Member{{Volume: "data", ID: "source", Number: 1}}
	require.NoError(w.t, in.Add(ctx, inventory.Group{Name: "monday", Members: members}))
	w.addContent("monday", "other", snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("prod/backed/monday")})
	require.True(w.t, *w.reconcileContent("monday").Status.ReadyToUse, w.events)
	require.NoError(w.t, in.Retire(ctx, content))
}

func everyGroup(inventory.Group) bool { return true }

func TestAContentHoldsOffTheRetentionOfOtherClusters(t *testing.T) {
	w := newWorld(t)
	w.addOrdinaryContent()
	requireKept := func() {
		_, err := w.outsider().PruneUnscheduled(t.Context(), retention.Each(0), everyGroup)
		require.NoError(t, err)
		_, _, err = w.outsider().FindGroup(t.Context(), "source", "monday")
		require.NoError(t, err)
	}
	requireKept()
	w.repairCatalog()
	w.reconcileContent("monday")
	requireKept()

	w.deleteNamedContent("monday", snapv1.VolumeSnapshotContentRetain)
	_, err := w.outsider().PruneUnscheduled(t.Context(), retention.Each(0), everyGroup)
	require.NoError(t, err)
	require.Zero(t, w.packs("prod"))
}

func TestAContentDeletesAnOrdinarySnapshotDespiteItsPin(t *testing.T) {
	w := newWorld(t)
	w.addOrdinaryContent()
	w.deleteNamedContent("monday", snapv1.VolumeSnapshotContentDelete)
	_, _, err := w.outsider().Find(t.Context(), "source", "1")
	require.ErrorIs(t, err, catalogue.ErrNoSnapshot)
}

func TestACloneOfAGrownSourceIsRefused(t *testing.T) {
	w := newWorld(t)
	source := volumetest.Ready("db-0", "n1")
	source.Namespace, source.Name, source.Spec.Size = "prod", "source", 3<<30
	w.create(source)
	o := w.addVolume("prod")
	o.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Namespace: "prod", Name: "data", Volume: "source"}
	w.save(o)
	require.Empty(t, w.settle(o).Status.AssignedNode)
	require.Contains(t, w.events, "at least 3Gi")
}

func TestASourceIsReleasedAfterEtcdHasLostTheFirstPod(t *testing.T) {
	w := newWorld(t)
	o := w.settle(w.addVolume("prod"))
	o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumeReady, o.Spec.From
	w.save(o)
	o = w.settle(o)
	require.NotZero(t, o.Status.Source)
	o.Status.Independent = true
	w.save(o)
	require.Zero(t, w.settle(o).Status.Source)
}
