package rules

import (
	"fmt"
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

// twoDisks lists the disks a and b on every node, and puts the existing replicas on disk a.
func (w *world) twoDisks() {
	w.listed = map[string][]health.Disk{}
	for name := range w.Nodes {
		w.listed[name] = []health.Disk{{ID: "aaaaaaaa", Path: "/a", Free: 1 << 40}, {ID: "bbbbbbbb", Path: "/b", Free: 1 << 40}}
	}
	for i := range w.Volumes[0].Status.Members {
		w.Volumes[0].Status.Members[i].Disk = "disk-0-aaaaaaaa"
	}
}

func TestAFailedDiskTakesOnlyItsOwnReplicas(t *testing.T) {
	w := newWorld(t, 3)
	w.twoDisks()
	w.listed["n2"][1].Fault = health.DiskReadOnly
	require.Empty(t, w.run(5*time.Minute), "the replica is on the other disk")

	w.listed["n2"][0].Fault, w.reports["n2"] = health.DiskReadOnly, replica(status.Missing)
	require.NotContains(t, w.run(5*time.Minute), "CopyLost", "the node has no disk to rebuild on")
	w.listed["n2"][1].Fault = ""
	require.Contains(t, w.run(15*time.Second), "CopyLost")
}

func TestAPodLeavesItsFailedDisk(t *testing.T) {
	w := newWorld(t, 3)
	w.twoDisks()
	w.listed["n1"][0].Fault, w.reports["n1"] = health.DiskFailing, replica(status.Missing)
	require.NotContains(t, w.run(8*time.Second), "PodMoved")
	require.Contains(t, w.run(5*time.Second), "PodMoved")
}

// replacementOfN2 fails the data directory of n2, and returns the node that gets its replica.
func (w *world) replacementOfN2() string {
	w.disks = map[string]health.DiskFault{"n2": health.DiskFailing}
	w.run(70 * time.Second)
	return w.Volumes[0].Status.Nodes[1]
}

func TestReplicasGoToDisksWithTheTags(t *testing.T) {
	w := newWorld(t, 6)
	w.twoDisks()
	w.Classes = map[string]v1alpha1.VolumeClassSpec{w.Volumes[0].Spec.Class: {ClusterPolicy: v1alpha1.ClusterPolicy{DiskTags: []string{"nvme"}}}}
	require.Equal(t, "n2", w.replacementOfN2())
	w.listed["n5"][1].Tags = []string{"large", "nvme"}
	require.Equal(t, "n5", w.replacementOfN2())
}

func TestPlacementRespectsTheOvercommitRatio(t *testing.T) {
	w := newWorld(t, 5)
	w.twoDisks()
	size := w.Volumes[0].Spec.Size
	for _, node := range []string{"n4", "n5"} {
		w.listed[node] = []health.Disk{{Path: "/", Free: 1 << 40, Capacity: 3 * size, Committed: 2*size + 1}}
	}
	require.Equal(t, "n2", w.replacementOfN2())
	w.listed["n5"][0].Committed--
	require.Equal(t, "n5", w.replacementOfN2())
}

func TestGrowthInAnUnlistedDataDirectory(t *testing.T) {
	o := &v1alpha1.VolumeObject{Spec: v1alpha1.VolumeObjectSpec{Size: 1 << 30}}
	o.Status.Members = []v1alpha1.Member{{Node: "n1", Disk: "disk-0"}}
	s := State{Nodes: map[string]Node{"n1": {Report: &health.Node{
		Disks:    []health.Disk{{ID: "0a1b2c3d", Path: "/mnt/a", Capacity: 1 << 40}},
		Unlisted: &health.Disk{Path: "/data", Capacity: 2 << 30, Committed: 1 << 30}}}}}
	require.NoError(t, s.CheckGrowth(o, 2<<30))
	require.ErrorContains(t, s.CheckGrowth(o, 3<<30), "the disk /data on node n1")
}

// TestAnOvercommittedClusterRepairsItsVolumes covers a cluster that was filled before it had a limit.
func TestAnOvercommittedClusterRepairsItsVolumes(t *testing.T) {
	w := newWorld(t, 5)
	w.twoDisks()
	w.listed["n4"] = []health.Disk{{Path: "/", Free: 1 << 40, Capacity: 1 << 40, Committed: 1 << 40}}
	w.listed["n5"] = []health.Disk{{Path: "/", Free: 1 << 40, Capacity: 1 << 40, Committed: 2 << 40}}
	require.Equal(t, "n5", w.replacementOfN2())
}

func TestANewVolumeWaitsForPromisedSpace(t *testing.T) {
	w := newWorld(t, 3)
	w.listed = map[string][]health.Disk{"n3": {{Path: "/", Free: 1 << 40, Capacity: 1 << 40, Committed: 1 << 40}}}
	o := w.addPod("new", "n1")
	o.Spec.Replicas, o.Status.Replicas, o.Status.Phase, o.Status.Nodes, o.Status.Members = 3, 3, v1alpha1.VolumePending, nil, nil
	require.Contains(t, w.run(2*time.Minute), "TooFewNodes")
	require.Empty(t, o.Status.Nodes, "it must not start with one replica")
	w.listed["n3"][0].Committed = 0
	w.run(2 * time.Second)
	require.Len(t, o.Status.Nodes, 3)
}

func TestHugeVolumesDoNotAttractReplicas(t *testing.T) {
	w := newWorld(t, 7)
	for i := range 8 {
		w.addPod(fmt.Sprint("huge", i), "n4", "n5", "n7").Spec.Size = 1 << 60
	}
	require.Equal(t, "n6", w.replacementOfN2())
}

func TestLimitsComeFromVolumeClassAndInstallation(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	limits := func() v1alpha1.IOLimits { w.run(2 * time.Second); return o.Status.Limits }
	w.Classes = map[string]v1alpha1.VolumeClassSpec{o.Spec.Class: {ClusterPolicy: v1alpha1.ClusterPolicy{
		Limits: v1alpha1.IOLimits{IOPS: 500, Bandwidth: "1Gi"}}}}
	require.Equal(t, v1alpha1.IOLimits{IOPS: 500, Bandwidth: "1Gi"}, limits())
	o.Spec.Limits.IOPS = 9000
	require.Equal(t, v1alpha1.IOLimits{IOPS: 9000, Bandwidth: "1Gi"}, limits())

	cfg := Defaults()
	cfg.MaxLimits = v1alpha1.IOLimits{IOPS: 2000, Bandwidth: "100Mi"}
	w.decider, w.Classes = New(cfg), nil
	require.Equal(t, cfg.MaxLimits, limits())
}

func TestAVolatileDiskGetsNoReplica(t *testing.T) {
	n := Node{Report: &health.Node{Disks: []health.Disk{{Volatile: true}}}}
	require.Empty(t, n.UsableDisks(nil))
	require.Contains(t, n.lacksDisk(nil), "loses data at a restart")
}
