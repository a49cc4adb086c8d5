package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// use makes the owner's sidecar report these percentages.
func (w *world) use(bytes, inodes uint64) {
	r := replica(status.InSync)
	r.Usage = health.Usage{Bytes: 100, UsedBytes: bytes, Inodes: 100, UsedInodes: inodes}
	w.reports["n1"] = r
}

func TestUsageIsFreshAndIdleVolumesAreNotWritten(t *testing.T) {
	w := newWorld(t, 3)
	st := &w.Volumes[0].Status
	require.Empty(t, st.Used, "unknown is not 0%")
	for _, percent := range []uint64{3, 41, 0} {
		w.use(percent, percent+1)
		w.run(40 * time.Second)
		require.EqualValues(t, percent, usedPercent(w.Volumes[0]))
	}
	require.Equal(t, []string{"0%", "1%"}, []string{st.Used, st.UsedInodes})
	w.run(time.Hour)
	require.Empty(t, w.taken)

	writes := 0
	for i := range uint64(120) {
		w.use(i%70, 1)
		w.run(time.Second)
		writes += len(w.taken)
	}
	require.LessOrEqual(t, writes, 4, "writes of a busy volume's status in two minutes")
}

func TestUsageOfARemoteBlockVolumeComesFromThePodsNode(t *testing.T) {
	w := newWorld(t, 3)
	o, usage := w.Volumes[0], health.Usage{Bytes: 100, UsedBytes: 96}
	o.Status.Remote, o.Status.FSType, o.Status.Clients = true, "xfs", []v1alpha1.Client{{Node: "diskless"}}
	w.Nodes["diskless"] = Node{Report: &health.Node{Remote: map[string]health.Usage{o.ID(): usage}}}
	require.Equal(t, usage, w.Usage(o))
}

func TestUsageThresholds(t *testing.T) {
	for resource, use := range map[string]func(*world, uint64){
		"bytes":  func(w *world, percent uint64) { w.use(percent, 1) },
		"inodes": func(w *world, percent uint64) { w.use(1, percent) },
	} {
		w := newWorld(t, 3)
		for _, step := range []struct {
			percent   uint64
			event     []string
			threshold int
		}{
			{79, nil, 0}, {80, []string{ReasonFillingUp}, 80}, {79, nil, 80}, {94, nil, 80},
			{95, []string{ReasonAlmostFull}, 95}, {100, nil, 95}, {90, nil, 80}, {50, nil, 0},
			{99, []string{ReasonAlmostFull}, 95},
		} {
			clear(w.reported)
			use(w, step.percent)
			require.Equal(t, step.event, w.run(time.Minute), "%d%% of %s", step.percent, resource)
			require.Equal(t, step.threshold, storedThreshold(w.Volumes[0]), "%d%% of %s", step.percent, resource)
		}
		require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionFreeSpace), resource+" has reached 95%")
	}
}

func TestASmallExt4NeedsAnotherBlockGroup(t *testing.T) {
	for fsType, want := range map[string]int64{"": 64 << 20, "ext4": 256 << 20} {
		var o v1alpha1.VolumeObject
		o.Spec.Size, o.Status.FSType = 32<<20, fsType
		require.Equal(t, want, LargerSize(&o))
	}
}

func TestSummaryFollowsTheCluster(t *testing.T) {
	w := newWorld(t, 3)
	summary := &w.Volumes[0].Status.Summary
	want := v1alpha1.Summary{Size: "1Gi", State: v1alpha1.StateReady, Pod: "db-0", Node: "n1", Nodes: "n1,n2,n3"}
	require.Equal(t, want, *summary)

	w.reports["n3"] = replica("")
	w.run(time.Minute)
	require.Equal(t, v1alpha1.StateDegraded, summary.State)

	pending := w.addPending("db-1")
	w.Pods, w.Volumes[0].Spec.Size = nil, 10e9
	w.switchOff("n1", "n2", "n3")
	w.run(time.Minute)
	require.Equal(t, v1alpha1.Summary{Size: "10G", State: v1alpha1.StateUnavailable, Nodes: "n1,n2,n3"}, *summary)
	require.Equal(t, "db-0", w.Volumes[0].Status.OwnerPod, "fencing still needs the last owner")
	require.Equal(t, v1alpha1.Summary{Size: "1Gi", State: v1alpha1.StatePending}, pending.Status.Summary)
}

func TestFullDiskConditionNamesItsEffect(t *testing.T) {
	full := replica(status.InSync)
	full.Full = true
	for _, c := range []struct {
		nodes []string
		want  string
	}{{[]string{"n2"}, "receives no writes"}, {[]string{"n1"}, "ENOSPC"}, {[]string{"n2", "n3"}, "ENOSPC"}} {
		w := newWorld(t, 3)
		for _, node := range c.nodes {
			w.reports[node] = full
		}
		w.run(time.Minute)
		require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionRoom), c.want, c.nodes)
	}
}
