package volume_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// revertVersion is one version of a Volume that is being reverted.
type revertVersion struct {
	generation, epoch uint64
	reverts           int
	id                string
	phase             v1alpha1.RevertPhase
}

func (v revertVersion) object() *v1alpha1.VolumeObject {
	o := volume.NewObject("shop", "data", "replicated", 1<<30, 3)
	o.Status.Phase, o.Status.Generation, o.Status.Epoch = v1alpha1.VolumeReady, v.generation, v.epoch
	o.Status.Revert = v1alpha1.RevertStatus{ID: v.id, Phase: v.phase}
	volume.SetReverts(o, v.reverts)
	return o
}

func TestRestoreRevert(t *testing.T) {
	type v = revertVersion
	for name, c := range map[string]struct {
		restored, seen v
		keepsStatus    bool
	}{
		"the backup lacks the revert":   {v{1, 1, 0, "", ""}, v{5, 1, 1, "a", "Writing"}, false},
		"a follower counts no request":  {v{1, 1, 0, "", ""}, v{5, 1, 0, "a", "Writing"}, false},
		"the revert has ended":          {v{5, 1, 1, "a", "Writing"}, v{7, 1, 1, "a", "Succeeded"}, false},
		"the revert was replaced":       {v{5, 1, 1, "a", "Writing"}, v{6, 1, 2, "b", "Writing"}, false},
		"the request is accepted again": {v{9, 1, 1, "b", "Waiting"}, v{7, 2, 1, "a", "Succeeded"}, false},
		"the revert is canceled late":   {v{9, 1, 1, "a", "Failed"}, v{5, 1, 1, "a", "Writing"}, false},
		"only the count is behind":      {v{5, 1, 0, "", ""}, v{5, 1, 1, "a", "Failed"}, false},
		"the node has an earlier phase": {v{5, 1, 1, "a", "Writing"}, v{6, 1, 1, "a", "Verifying"}, true},
		"the node has seen no revert":   {v{2, 1, 1, "a", "Waiting"}, v{5, 1, 0, "", ""}, true},
	} {
		t.Run(name, func(t *testing.T) {
			o, seen := c.restored.object(), c.seen.object()
			want := seen.Status.Revert
			if c.keepsStatus {
				want = o.Status.Revert
			}
			require.True(t, volume.Behind(o, seen))
			volume.Restore(o, seen, time.Time{})
			require.Equal(t, want, o.Status.Revert)
			require.Equal(t, max(c.restored.reverts, c.seen.reverts), o.Status.Reverts)
			require.False(t, volume.Behind(o, seen))
		})
	}
}

func TestTheRepairByAnOutdatedNodeHidesNoRevert(t *testing.T) {
	o := revertVersion{generation: 1}.object()
	outdated := revertVersion{5, 1, 1, "a", v1alpha1.RevertVerifying}.object()
	writer := revertVersion{6, 1, 1, "a", v1alpha1.RevertWriting}.object()

	volume.Restore(o, outdated, time.Time{})
	require.Equal(t, writer.Status.Generation, o.Status.Generation)
	require.True(t, volume.Behind(o, writer))
	volume.Restore(o, writer, time.Time{})
	require.Equal(t, v1alpha1.RevertWriting, o.Status.Revert.Phase)
}
