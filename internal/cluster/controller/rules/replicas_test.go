package rules

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

func (w *world) addPending(pod string) *v1alpha1.VolumeObject {
	o := w.addPod(pod, "n1", "n2", "n3")
	o.Status.Phase, o.Status.Nodes, o.Status.Members = v1alpha1.VolumePending, nil, nil
	return o
}

func TestIdleClusterCausesNoWrites(t *testing.T) {
	w := newWorld(t, 3)
	require.Equal(t, "3/3", w.Volumes[0].Status.Copies)
	w.run(time.Hour)
	require.Empty(t, w.taken)
	w.reports["n2"] = replica("")
	w.run(10 * time.Second)
	require.Empty(t, w.taken, "a process restart causes no write")
}

func TestPlace(t *testing.T) {
	w := newWorld(t, 6)
	w.taint("n4", "node-role.kubernetes.io/control-plane")
	o := w.addPending("db-1")
	w.run(9 * time.Second)
	require.Equal(t, []string{"n1", "n5", "n6"}, o.Status.Nodes)
	o.Status.Members = []v1alpha1.Member{{Replica: "5", Node: "n5"}}
	w.run(5 * time.Second)
	require.Equal(t, []string{"n1", "n5", "n2"}, o.Status.Nodes, "n6 has not joined")
}

func TestAVolumeWithoutSpecReplicasKeepsItsNumber(t *testing.T) {
	for _, nodes := range [][]string{{"n1"}, {"n1", "n2", "n3", "n4", "n5"}} {
		w := newWorld(t, 5)
		o := w.addPod("db-1", nodes...)
		w.run(time.Minute)
		o.Spec.Replicas = 0
		w.run(time.Minute)
		require.Equal(t, len(nodes), new(o.Volume()).DesiredReplicas())
		require.Zero(t, o.Spec.Replicas)
	}
}

func TestMoreReplicasThanNodes(t *testing.T) {
	w := newWorld(t, 3)
	w.Volumes = nil
	delete(w.Nodes, "n3")
	o := w.addPending("db-1")
	require.Equal(t, []string{ReasonTooFew}, w.run(time.Second))
	o.Status.Phase, o.Status.Members = v1alpha1.VolumeReady, []v1alpha1.Member{{Replica: "1", Node: "n1", Role: v1alpha1.RoleVoter}}
	w.run(time.Minute)
	require.Equal(t, "1/3", o.Status.Copies)
	require.Contains(t, message(o, v1alpha1.ConditionCopies), "other nodes: 1 eligible")
	w.addNode("n3")
	require.Equal(t, []string{"Resized"}, w.run(time.Second))
	require.Equal(t, []string{"n1", "n2", "n3"}, o.Status.Nodes)
}

func TestVolumesThatCannotBeReplicated(t *testing.T) {
	for want, change := range map[string]func(*world){
		"restart the pod": func(w *world) { w.reports["n4"] = replica("") },
		"engine local":    func(w *world) { w.Volumes[1].Status.Members[0].Disk = "local-0" },
	} {
		w := newWorld(t, 4)
		o := w.addPod("old", "n4")
		o.Spec.Replicas, o.Status.Grouped, o.Status.Nodes = 3, false, nil
		change(w)
		require.Equal(t, []string{ReasonCannot}, w.run(time.Minute))
		require.Contains(t, message(o, v1alpha1.ConditionCopies), want)
	}
}

func TestReplicaReplacementDelay(t *testing.T) {
	for after, fault := range map[time.Duration]func(*world){
		15 * time.Minute: func(w *world) { w.switchOff("n3") },
		time.Minute:      func(w *world) { delete(w.Nodes, "n3") },
		time.Hour: func(w *world) {
			w.Nodes["n3"].Object.Spec.Unschedulable = true
			w.remove(w.guard("n3"))
			w.switchOff("n3")
		},
	} {
		w := newWorld(t, 4)
		fault(w)
		require.NotContains(t, w.run(after*9/10), "CopyExchanged", after)
		require.Contains(t, w.run(after/5), "CopyExchanged", after)
		require.Equal(t, v1alpha1.RoleLeaving, w.Volumes[0].Status.Members[2].Role)
	}
}

func TestEvacuate(t *testing.T) {
	w := newWorld(t, 3)
	w.addPod("db-1", "n1", "n2", "n3")
	w.addPod("db-2", "n1", "n2", "n3")
	w.taint("n3", v1alpha1.TaintEvacuate)
	w.run(time.Minute)
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "waiting for a replacement node")
	w.addNode("n4")
	w.run(time.Minute)
	for i, want := range []string{"n4", "n4", "n3"} {
		require.Equal(t, want, w.Volumes[i].Status.Nodes[2], "at most two rebuilds per node at a time")
	}
}

func TestMissingReplicaIsKeptWithoutQuorum(t *testing.T) {
	w := newWorld(t, 3)
	w.reports["n2"], w.reports["n3"] = replica(status.Missing), replica("")
	require.NotContains(t, w.run(time.Hour), "CopyLost")
	delete(w.reports, "n3")
	require.Contains(t, w.run(time.Minute), "CopyLost")
}

func TestTheMissingSuccessorOfAnOnlyReplicaIsRebuilt(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	v := o.Volume()
	v.Replicas, v.Grouped, v.Nodes, v.Members, v.OwnerNode = 1, true, []string{"n2"}, v.Members[:2], "n2"
	v.Members[0].Role, v.Members[1].Role, v.Members[1].Filled = v1alpha1.RoleLeaving, v1alpha1.RoleLearner, false
	o.Set(v)
	w.reports["n2"] = replica(status.Missing)
	require.Contains(t, w.run(time.Minute), "CopyLost")
}

func TestAcceptLoss(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	order := func(generation uint64) []string {
		o.Annotations = map[string]string{v1alpha1.AnnotationAcceptLoss: fmt.Sprint(generation)}
		return w.run(2 * time.Second)
	}
	require.Equal(t, []string{"LossNotAccepted"}, order(o.Status.Generation))
	w.switchOff("n1", "n3")
	w.reports["n2"] = health.Replica{State: status.Syncing}
	require.Equal(t, []string{"LossNotAccepted"}, order(o.Status.Generation-1))
	require.Equal(t, []string{"LossAccepted"}, order(o.Status.Generation))
	require.Equal(t, "n2", o.Status.Members[0].Node)
	w.run(3 * time.Hour)
	require.False(t, o.Status.Garbage[0].Due, "garbage is kept until the volume has all its replicas again")
}

func TestGarbageWaitsAnHour(t *testing.T) {
	w := newWorld(t, 4)
	o := w.Volumes[0]
	o.Status.Garbage = []v1alpha1.Garbage{{Replica: "4", Node: "n4", Since: metav1.NewTime(w.Now)}}
	w.run(59 * time.Minute)
	require.False(t, o.Status.Garbage[0].Due)
	w.run(2 * time.Minute)
	require.True(t, o.Status.Garbage[0].Due)
}

func TestReclaim(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	w.Pods, o.Spec.Reclaim = nil, v1alpha1.ReclaimDelete
	for _, gone := range []bool{true, false, true} {
		w.Orphans = map[types.UID]bool{o.UID: gone}
		require.Empty(t, w.run(23*time.Hour))
	}
	require.Equal(t, []string{"VolumeReclaimed", "VolumeDeleted"}, w.run(2*time.Hour))
	w.run(22 * time.Hour)
	require.Empty(t, w.taken, "the volume can still be undeleted")
	w.switchOff("n3")
	w.run(3 * time.Hour)
	record, err := volume.ParseTombstone(w.Tombstones[0])
	require.NoError(t, err)
	require.True(t, record.Purge)
	clear(w.off)
	w.run(time.Second)
	require.Equal(t, DropKey, w.taken[0].Verb, "the key is deleted once no node has the volume's data")
}

func TestRemovingTheCRDDeletesNothing(t *testing.T) {
	w := newWorld(t, 3)
	w.Volumes[0].DeletionTimestamp = new(metav1.NewTime(w.Now))
	require.Equal(t, []string{"DeletionWaits"}, w.run(time.Minute))
	w.Uninstalling = true
	w.run(time.Minute)
	require.Empty(t, w.Volumes)
	require.Empty(t, w.Tombstones)
}

func TestTheFormatIsThatOfTheOldestMember(t *testing.T) {
	w := newWorld(t, 3)
	for _, c := range [][4]int{{1, 1, 1, 1}, {2, 2, 1, 1}, {2, 2, 0, 1}, {2, 3, 2, 2}, {1, 2, 2, 2}} {
		for i, m := range w.Volumes[0].Status.Members {
			w.reports[m.Node] = health.Replica{Hosted: replica(status.InSync).Hosted, Format: c[i]}
		}
		w.run(time.Second)
		require.Equal(t, c[3], w.Volumes[0].Status.Format, c)
	}
}

func TestNewVolumeWarnsAboutDeletedNamesake(t *testing.T) {
	w := newWorld(t, 3)
	old := w.Volumes[0].DeepCopy()
	old.UID, old.Status.ID = "old", "old"
	w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: old, Until: w.Now.Add(time.Hour)}.ConfigMap(""))
	require.Contains(t, w.run(time.Second), "DeletedVolumeKept")
}

func TestNewClaimWarnsAboutDeletedNamesake(t *testing.T) {
	for _, c := range []struct {
		old, new string
		warns    bool
	}{{"data", "data", true}, {"logs", "data", false}, {"", "", false}} {
		w := newWorld(t, 3)
		old := w.Volumes[0].DeepCopy()
		old.Name, old.UID, old.Status.ID = "pvc-old", "old", "old"
		old.Spec.Claim, w.Volumes[0].Spec.Claim = c.old, c.new
		w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: old, Until: w.Now.Add(time.Hour)}.ConfigMap(""))
		require.Equal(t, c.warns, slices.Contains(w.run(time.Second), "DeletedVolumeKept"), c)
	}
}

func TestASurvivingReplicaWaitsForAQuorum(t *testing.T) {
	w := newWorld(t, 3)
	w.reports["n1"] = replica(status.Syncing)
	w.run(time.Minute)
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "the replica on n1 is catching up")
	w.switchOff("n2", "n3")
	w.run(time.Minute)
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "the replica on n1 is waiting for a quorum")
}

func TestBriefQuorumLossIsNotReported(t *testing.T) {
	w := newWorld(t, 3)
	w.switchOff("n3")
	w.run(2 * time.Minute)
	w.switchOff("n2")
	require.NotContains(t, w.run(5*time.Second), "NoMajority")
	require.Contains(t, w.run(time.Minute), "NoMajority")
	delete(w.off, "n2")
	w.run(2 * time.Second)
	require.Empty(t, message(w.Volumes[0], v1alpha1.ConditionReady))
}

func TestAReplacementGetsTimeToJoin(t *testing.T) {
	w := newWorld(t, 4)
	o := w.Volumes[0]
	o.Status.Members = o.Status.Members[:1] // the keepers of n2 and n3 create no replicas
	replacements := 0
	for _, reason := range w.run(Defaults().ReplaceAfter + time.Minute) {
		if reason == "CopyExchanged" {
			replacements++
		}
	}
	require.Equal(t, 2, replacements)
}
