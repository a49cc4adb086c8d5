package snapshots

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
)

func TestASnapshotThatEtcdHasRolledBackFindsItsGroup(t *testing.T) {
	const clone = inventory.ClonePrefix + "00000001-0000-4000-8000-000000000000"
	for name, want := range map[string]v1alpha1.SnapshotPhase{
		clone:             v1alpha1.SnapshotStored,
		"before-revert-1": v1alpha1.SnapshotStored,
		"monday":          v1alpha1.SnapshotFailed, // the group may be that of an earlier Monday
	} {
		t.Run(name, func(t *testing.T) {
			w, reverted := newWorld(t), pendingRestore("")
			reverted.Status.Revert.Safety = "before-revert-1"
			w.State().Volumes = []*v1alpha1.VolumeObject{reverted}
			w.addSnapshot(name, "")
			o := w.snapshot(name)
			o.Annotations = nil
			require.NoError(t, w.Live.Update(t.Context(), o))
			o.Status = v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotTaking, Class: shop.class}
			require.NoError(t, w.Live.Status().Update(t.Context(), o))

			require.NoError(t, w.advance(t.Context(), o))
			require.Equal(t, want, w.snapshot(name).Status.Phase)
		})
	}
}

func TestAClaimInUseListsTheSnapshotsOfItsBucket(t *testing.T) {
	o := volume.NewObject("shop", "pvc-a", shop.class, 1<<30, 1)
	o.Spec.Claim, o.Status.OwnerUID = "a", "uid"
	classes, volumes := newWorld(t).State().Classes, []*v1alpha1.VolumeObject{o}
	require.Empty(t, locationsInUse(&rules.State{Classes: classes, Volumes: volumes}))
	require.Equal(t, map[location]bool{shop: true}, locationsInUse(&rules.State{Classes: classes, Volumes: volumes,
		Pods: []*corev1.Pod{{Namespace: "shop", Name: "db-0", UID: "uid"}}}))
}
