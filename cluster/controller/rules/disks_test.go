package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

func fullReplica() health.Replica {
	r := replica(status.InSync)
	r.Full = true
	return r
}

func TestAReplicaOnAFaultyDiskIsReplaced(t *testing.T) {
	for _, fault := range []health.DiskFault{health.DiskReadOnly, health.DiskFailing, health.DiskSlow} {
		w := newWorld(t, 5)
		w.disks = map[string]health.DiskFault{"n2": fault, "n4": fault}
		require.NotContains(t, w.run(50*time.Second), "CopyExchanged")
		require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "n2 is on a disk that is "+fault.Describe())
		require.Contains(t, w.run(15*time.Second), "CopyExchanged")
		require.Equal(t, []string{"n1", "n5", "n3"}, w.Volumes[0].Status.Nodes, "n4 has the same fault")
	}
}

func TestAPodIsNotMovedOffASlowDisk(t *testing.T) {
	w := newWorld(t, 4)
	w.disks = map[string]health.DiskFault{"n1": health.DiskSlow}
	require.NotContains(t, w.run(10*time.Minute), "PodMoved")
	w.disks["n1"] = health.DiskReadOnly
	require.Contains(t, w.run(3*time.Minute), "PodMoved")
}

// TestAFullReplicaDoesNotAllowADrain covers an idle replica on a full disk. The replica is in sync,
// but a quorum that depends on it accepts no writes.
func TestAFullReplicaDoesNotAllowADrain(t *testing.T) {
	w := newWorld(t, 3)
	w.reports["n3"] = fullReplica()
	w.run(time.Second)
	require.Len(t, w.Blocking("n2"), 1)
	require.Empty(t, w.Blocking("n3"))
	w.reports["n2"] = fullReplica()
	w.run(time.Second)
	require.Empty(t, w.Blocking("n2"), "writes fail already, and the drain may be what frees space")
}
