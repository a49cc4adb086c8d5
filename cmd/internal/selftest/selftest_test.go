package selftest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/cmd/internal/selftest/probe"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/health"
)

const ms = time.Millisecond

func TestTheMinimumIsTheFastestQuorum(t *testing.T) {
	link := func(d time.Duration) probe.Link { return probe.Link{RoundTrip: probe.Latency{Median: d}} }
	h := hardware{
		{name: "a", sync: probe.Latency{Median: 30 * ms}, peers: []string{"b"}, links: []probe.Link{link(2 * ms)}},
		{name: "b", sync: probe.Latency{Median: 4 * ms}},
		{name: "c", sync: probe.Latency{Median: 1 * ms}, peers: []string{"a"}, links: []probe.Link{link(8 * ms)}},
	}
	require.Equal(t, 9*ms, h.minCommit("a", []string{"a", "b", "c"}), "the two peers are faster than the pod's own disk")
	require.Equal(t, 32*ms, h.minCommit("b", []string{"a", "b", "c"}), "the link to c was not measured")
	require.Equal(t, 4*ms, h.minCommit("b", []string{"b"}))
	require.Zero(t, h.minCommit("b", []string{"b", "x", "y"}))
}

func TestDisksAndLinksAreJudged(t *testing.T) {
	for median, want := range map[time.Duration]finding.Level{4 * ms: finding.Fine, 30 * ms: finding.Warns, 250 * ms: finding.Stops} {
		require.Equal(t, want, machine{sync: probe.Latency{Median: median}}.judgeDisk().Level, median)
	}
	all := machine{name: "a", peers: []string{"b", "c", "d"},
		links: []probe.Link{{Fault: probe.Unreachable}, {}, {Fault: probe.LargePackets, MTU: 1500}}}.judgeLinks()
	require.Len(t, all, 3)
	require.Equal(t, finding.Fine, all[0].Level)
	require.Contains(t, all[1].About+": "+all[1].Text, "from a to b: port 9442 is blocked")
	require.Contains(t, all[2].About+": "+all[2].Text, "from a to d: wrong MTU")
}

func TestATaintedControlPlaneLeavesTooFewNodes(t *testing.T) {
	controller := &corev1.Pod{Labels: map[string]string{"app.kubernetes.io/name": "remora-controller"},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}}
	s := &rules.State{Nodes: map[string]rules.Node{}, OwnPods: []*corev1.Pod{controller}}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.Nodes[name] = rules.Node{Object: &corev1.Node{}, Report: &health.Node{Keeper: true, Free: 1 << 40}}
	}
	judge := func() finding.Finding {
		p, err := planFor(s, &storagev1.StorageClass{})
		require.NoError(t, err)
		return p.judgeNodes()
	}
	require.Equal(t, finding.Fine, judge().Level)
	s.Nodes["n1"].Object.Spec.Taints = []corev1.Taint{{Key: "node-role.kubernetes.io/control-plane", Effect: corev1.TaintEffectNoSchedule}}
	require.Equal(t, finding.Stops, judge().Level)
	require.Contains(t, judge().Text, "n1 is tainted")

	_, err := planFor(s, &storagev1.StorageClass{Parameters: map[string]string{"class": "gone"}})
	require.ErrorContains(t, err, `"gone", which is missing`)
}
