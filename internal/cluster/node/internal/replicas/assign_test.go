package replicas

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestAnOnlyReplicaIsReportedMissing(t *testing.T) {
	for disk, want := range map[string]string{"disk-0": "", "disk-1": status.Missing, "local-0": ""} {
		w := newWorld(t)
		w.Change(func(v *v1alpha1.Volume) {
			v.Members, v.Nodes, v.Replicas, v.Grouped = v.Members[:1], nil, 1, false
			v.Members[0].Disk = disk
		})
		require.Empty(t, w.kept())
		require.Equal(t, want, w.s.Health().Replicas["uid-db-0/"+here].State, disk)
	}
}

// A pod that arrives on the node of a witness gets the witness's directory. The leader may remove the
// witness before the sidecar has created its replica there.
func TestTheKeeperLeavesANewReplicaToThePod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.pods = []Pod{owner}
		w.Change(func(v *v1alpha1.Volume) { v.AssignedNode, v.AssignedDisk, v.Members = "n1", "disk-0", v.Members[1:] })
		require.Empty(t, w.kept(), "the pod cannot open a replica in another directory")

		w.pods = nil
		time.Sleep(PodGrace)
		require.Equal(t, []string{"disk-7"}, w.kept())
	})
}

func TestARevertEndsTheReservationForTheNextPod(t *testing.T) {
	for phase, want := range map[v1alpha1.RevertPhase][]string{
		v1alpha1.RevertWaiting: nil, v1alpha1.RevertSaving: {"disk-0"}, v1alpha1.RevertSucceeded: nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.Object.Status.Revert.Phase, w.pods = phase, []Pod{owner}
			w.Change(func(*v1alpha1.Volume) {}) // gives the object a new version
			require.Empty(t, w.kept(), phase)
			w.pods = nil
			require.Equal(t, want, w.kept(), phase)
		})
	}
}

func TestTheKeeperReplacesTheLostReplicaOfAPod(t *testing.T) {
	w := newWorld(t)
	w.pods = []Pod{owner}
	w.Change(func(v *v1alpha1.Volume) { v.AssignedNode, v.AssignedDisk = "n1", "disk-0"; v.MarkLost(here) })
	require.Equal(t, []string{"disk-7"}, w.kept())
}

func TestADirectoryThatNeverHeldAMemberIsDeleted(t *testing.T) {
	for name, joined := range map[string]bool{"the keeper dies before it joins": false, "the keeper joins": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			leave := func(v *v1alpha1.Volume) { v.Nodes, v.AssignedNode, v.OwnerNode = []string{"n2", "n3"}, "n2", "n2" }
			change := func(f func(*v1alpha1.Volume)) []string {
				w.Change(f)
				w.Object.Status.Garbage = nil // as when the controller gives up on a node
				return w.kept()
			}
			change(func(v *v1alpha1.Volume) { leave(v); v.Members = v.Members[1:] })
			require.Equal(t, []string{"disk-7"}, change(func(v *v1alpha1.Volume) { v.Nodes = append(v.Nodes, "n1") }))
			w.disks["disk-7"] = []string{volumetest.Replica("n7")}
			if joined {
				change(func(v *v1alpha1.Volume) {
					v.Members = append(v.Members, v1alpha1.Member{Replica: volumetest.Replica("n7"), Node: "n1", Disk: "disk-7"})
				})
			}
			w.kept()
			require.Contains(t, w.disks, "disk-7", "the volume still wants a replica here")

			change(func(v *v1alpha1.Volume) { leave(v); v.Members = v.Members[:2] })
			require.Equal(t, joined, w.disks["disk-7"] != nil, "only the controller can approve the deletion of a member")
			require.Contains(t, w.disks, "disk-0")
			require.Empty(t, w.s.ledger.All())
		})
	}
}
