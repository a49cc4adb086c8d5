package datasource

import (
	"testing"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

func TestASourceOutlivesItsVolumeSnapshot(t *testing.T) {
	w := newWorld(t)
	o := w.settle(w.addVolume("prod"))
	w.deleteContent(snapv1.VolumeSnapshotContentDelete)
	catalog := w.requireFiles(w.settle(o))

	require.NoError(t, catalog.PinForever(t.Context(), 1, o.ID(), "the sidecar"))
	o.Status.Phase, o.Status.OwnerUID = v1alpha1.VolumeReady, "pod"
	w.save(o)
	w.requireFiles(w.settle(o))

	require.NoError(t, catalog.Unpin(t.Context(), 1, o.ID()))
	w.requireFiles(w.settle(o))
	o.Status.Independent = true
	w.save(o)
	require.Zero(t, w.settle(o).Status.Source)
	require.Zero(t, w.packs("prod"))
}

func TestAnotherNamespaceNeedsAGrant(t *testing.T) {
	w := newWorld(t)
	o := w.addVolume("staging")
	grant := func(to string) *v1alpha1.VolumeObject {
		prod := get(w, "", "prod", &corev1.Namespace{})
		prod.Annotations = map[string]string{v1alpha1.AnnotationCloneTo: to}
		w.save(prod)
		return w.settle(o)
	}
	require.True(t, grant("stag, staging-*").AwaitsSource())
	// Nor does it help to bind the content to a VolumeSnapshot of one's own.
	own := get(w, "prod", "monday", &snapv1.VolumeSnapshot{})
	own.Namespace, own.ResourceVersion, o.Status.Source.Namespace = "staging", "", "staging"
	w.create(own)
	w.save(o)
	require.True(t, grant("").AwaitsSource())
	require.Zero(t, w.packs("staging"))

	o = grant("test, stag*")
	w.deleteContent(snapv1.VolumeSnapshotContentDelete)
	require.Zero(t, w.packs("prod"))
	w.requireFiles(o)

	require.NoError(t, w.Live.Delete(t.Context(), o))
	for _, purge := range []bool{false, true} {
		w.state.Tombstones = []*corev1.ConfigMap{volume.Tombstone{Volume: o, Purge: purge}.ConfigMap("")}
		w.settle(o)
		require.Equal(t, purge, w.packs("staging") == 0)
	}
}

func TestAnUnfitVolumeGetsNoSource(t *testing.T) {
	w := newWorld(t)
	plain := w.state.Classes["backed"]
	plain.Sealing = v1alpha1.SealingOff
	w.state.Classes["plain"] = plain
	for want, change := range map[string]func(*v1alpha1.VolumeObject){
		"at least 2Gi":        func(o *v1alpha1.VolumeObject) { o.Spec.Size = 1 << 30 },
		"mode block with xfs": func(o *v1alpha1.VolumeObject) { o.Spec.FS = "xfs" },
		"differ in sealing":   func(o *v1alpha1.VolumeObject) { o.Spec.Class = "plain" },
		"has no bucket":       func(o *v1alpha1.VolumeObject) { o.Spec.Class = "replicated" },
		"does not exist":      func(o *v1alpha1.VolumeObject) { o.Status.Source.Name = "typo" },
	} {
		o := w.addVolume("prod")
		change(o)
		w.save(o)
		require.True(t, w.settle(o).AwaitsSource(), want)
		require.Contains(t, w.events, want)
		require.NoError(t, w.Live.Delete(t.Context(), o))
	}
}

func TestOnlyPolicyDeleteDeletesData(t *testing.T) {
	w := newWorld(t)
	require.ErrorIs(t, protection.NewGuard(w.Live, "prod").CheckName(t.Context(), content), inventory.ErrInUse)
	deleted, err := w.Inventory("prod", "").PruneUnscheduled(t.Context(), retention.Each(0), everyGroup)
	require.NoError(t, err)
	require.Empty(t, deleted)
	require.NoError(t, w.Live.Delete(t.Context(), w.reconcileContent(content)))
	require.NotEmpty(t, w.reconcileContent(content).Finalizers, "its VolumeSnapshot still exists")
	w.deleteContent(snapv1.VolumeSnapshotContentRetain)
	require.Positive(t, w.packs("prod"))
	require.NoError(t, protection.NewGuard(w.Live, "prod").CheckName(t.Context(), content))
}

// TestAFrozenSnapshotIsNeverRetaken checks that a content is not ready during the upload, and does not
// move to a later point in time once it has reported one.
func TestAFrozenSnapshotIsNeverRetaken(t *testing.T) {
	w := newWorld(t)
	const name = inventory.ContentPrefix + "new"
	w.addContent(name, "new", snapv1.VolumeSnapshotContentSource{VolumeHandle: new(pvc.HandleOf(w.addVolume("prod")).String())})
	reach := func(phase v1alpha1.SnapshotPhase) *snapv1.VolumeSnapshotContentStatus {
		w.reconcileContent(name)
		o := get(w, "prod", name, &v1alpha1.Snapshot{})
		o.Status = v1alpha1.SnapshotStatus{Phase: phase, Class: "backed", Time: metav1.Now(), Message: "no replica"}
		w.save(o)
		w.reconcileContent(name)
		return w.reconcileContent(name).Status
	}
	require.NotNil(t, reach(v1alpha1.SnapshotPending).Error, "a long wait is reported")
	require.Nil(t, reach(v1alpha1.SnapshotFailed).CreationTime)
	require.Empty(t, get(w, "prod", name, &v1alpha1.Snapshot{}).Status.Phase, "a failure before the freeze is retried")
	st := reach(v1alpha1.SnapshotUploading)
	require.NotNil(t, st.CreationTime)
	require.False(t, *st.ReadyToUse)
	require.NotNil(t, reach(v1alpha1.SnapshotFailed).Error)
	require.Equal(t, v1alpha1.SnapshotFailed, get(w, "prod", name, &v1alpha1.Snapshot{}).Status.Phase)
}
