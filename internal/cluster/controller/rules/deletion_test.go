package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume"
)

// A user who follows the advice of DeletedVolumeKept leaves a tombstone of the empty volume.
func TestRecoveredVolumeIsNotToldToMakeWay(t *testing.T) {
	w := newWorld(t, 3)
	empty := w.Volumes[0].DeepCopy()
	empty.UID, empty.Status.ID = "empty", "empty"
	w.Volumes[0] = volume.Undeleted(w.Volumes[0])
	w.Volumes[0].UID = "recovered"
	w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: empty, Until: w.Now.Add(time.Hour)}.ConfigMap(""))
	require.NotContains(t, w.run(time.Second), "DeletedVolumeKept")
}
