package volume_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

func TestAnEtcdRestoreLetsANewVolumeStart(t *testing.T) {
	backup := volume.NewObject("shop", "data", "replicated", 1<<30, 3)
	backup.Status.OwnerNode = "n2"
	backup.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Name: "empty"}
	seen := backup.DeepCopy()
	seen.Status.Source, seen.Status.Generation, seen.Status.OwnerNode = v1alpha1.SourceStatus{}, 5, "n1"
	seen.Status.Replicas, seen.Status.Nodes = 3, []string{"n1", "n2", "n3"}
	seen.Status.Members = []v1alpha1.Member{{Replica: "0000000000000002", Node: "n2", Role: v1alpha1.RoleLearner}}

	volume.Restore(backup, seen, time.Now())
	require.Empty(t, backup.Status.Members, "the owner must create its own member, with the key")
	require.False(t, backup.AwaitsSource(), "a clone cannot become the first of three members")
	require.False(t, volume.Behind(backup, seen))
}

func TestAnEtcdRestoreKeepsThePinnedSource(t *testing.T) {
	backup := volume.NewObject("shop", "data", "replicated", 1<<30, 3)
	backup.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Name: "original"}
	pinned := backup.DeepCopy()
	pinned.Status.Phase, pinned.Status.Source.ID, pinned.Status.Source.Number = v1alpha1.VolumeReady, "id", 3
	volume.Restore(backup, pinned, time.Now())
	require.Equal(t, pinned.Status.Source, backup.Status.Source)
	require.False(t, backup.Status.Independent)

	released := pinned.DeepCopy()
	released.Status.Source, released.Status.Independent, released.Status.Generation = v1alpha1.SourceStatus{}, true, 9
	volume.Restore(backup, released, time.Now())
	require.Equal(t, pinned.Status.Source, backup.Status.Source, "the controller must release it again")
	require.True(t, backup.Status.Independent)
}
