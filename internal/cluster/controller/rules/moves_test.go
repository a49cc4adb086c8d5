package rules

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

func (w *world) label(node, key, value string) {
	metav1.SetMetaDataLabel(&w.Nodes[node].Object.ObjectMeta, key, value)
}

// zones gives n1, n2 and so on the zones with the given letters. A space is no zone.
func (w *world) zones(letters string) {
	for i, zone := range letters {
		if zone != ' ' {
			w.label(fmt.Sprint("n", i+1), corev1.LabelTopologyZone, string(zone))
		}
	}
}

// finishRebuilds does what the keepers and the Raft leaders would.
func (w *world) finishRebuilds() {
	for _, o := range w.Volumes {
		v := new(o.Volume()).Clone()
		v.Members = slices.DeleteFunc(v.Members, func(m v1alpha1.Member) bool { return m.Role == v1alpha1.RoleLeaving })
		for _, node := range v.Nodes {
			if !volume.HasMember(&v, node) {
				v.Members = append(v.Members, v1alpha1.Member{Replica: volume.NewID(), Node: node, Disk: "disk-" + o.Name[len(o.Name)-1:],
					Role: v1alpha1.RoleVoter, Witness: node == v.Witness})
			}
		}
		volume.Store(o, v, w.Now)
	}
}

func placementReason(o *v1alpha1.VolumeObject) string {
	return apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionPlacement).Reason
}

func TestBrokenRulesAreReportedAndCorrected(t *testing.T) {
	for reason, breakRule := range map[string]func(*world){
		ReasonZoneShared:  func(w *world) { w.zones("aabc") },
		ReasonZoneUnknown: func(w *world) { w.zones("a bc") },
		ReasonNotSelected: func(w *world) {
			w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{NodeSelector: map[string]string{"a": "b"}}}}
			w.label("n3", "a", "b")
			w.label("n4", "a", "b")
		},
		ReasonNotTagged: func(w *world) {
			w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{DiskTags: []string{"nvme"}}}}
			fast := []health.Disk{{Path: "/d", Tags: []string{"nvme"}, Free: 1 << 40}}
			w.listed = map[string][]health.Disk{"n1": fast, "n2": {{Path: "/d", Free: 1 << 40}}, "n3": fast, "n4": fast}
		},
		ReasonOvercommitted: func(w *world) {
			w.listed = map[string][]health.Disk{"n2": {{Path: "/d", Free: 1 << 40, Capacity: 1, Committed: 2}}}
		},
	} {
		w := newWorld(t, 4)
		o := w.Volumes[0]
		w.decider.Rebalance = placement.Off
		breakRule(w)
		require.Equal(t, []string{reason}, w.run(time.Minute))
		require.Contains(t, message(o, v1alpha1.ConditionPlacement), "the replica on n2 ")
		require.Equal(t, v1alpha1.StateReady, o.State())

		w.decider.Rebalance = placement.Pressure
		require.Contains(t, w.run(6*time.Second), "CopyExchanged", reason)
		require.Equal(t, []string{"n1", "n4", "n3"}, o.Status.Nodes, reason)
		w.finishRebuilds()
		require.Empty(t, w.run(time.Minute), reason)
		require.Equal(t, ReasonPlaced, placementReason(o))
		require.Zero(t, o.Status.Move)
	}
}

func TestTwoZonesAreNoMisplacement(t *testing.T) {
	w := newWorld(t, 4)
	w.zones("aabb")
	require.Empty(t, w.run(time.Minute))
}

func TestTheStatusListsZonesOnlyIfTheyDiffer(t *testing.T) {
	for letters, want := range map[string]map[string]string{
		"":     nil,
		"aaaa": nil,
		"aabb": {"n1": "a", "n2": "a", "n3": "b"},
	} {
		w := newWorld(t, 4)
		w.zones(letters)
		w.run(time.Second)
		require.Equal(t, want, w.Volumes[0].Status.Zones, letters)
	}
}

func TestAPodTakesTheReplicaOfItsZone(t *testing.T) {
	w := newWorld(t, 4)
	w.zones("cbaa")
	dispensable := func() []string {
		return volume.Dispensable(w.Volumes[0], "n4", func(name string) *corev1.Node { return w.Nodes[name].Object })
	}
	require.Equal(t, []string{"n3"}, dispensable())
	w.taint("n1", "karpenter.sh/disrupted")
	require.Equal(t, []string{"n1"}, dispensable(), "a node that is about to be deleted goes first")
	w.Volumes[0].Status.Avoid = []string{"n2"}
	require.Equal(t, []string{"n2"}, dispensable())
}

func TestACordonedPoolIsLeftAtOnce(t *testing.T) {
	w := newWorld(t, 6)
	o := w.Volumes[0]
	w.zones("abccba")
	w.Nodes["n2"].Object.Spec.Unschedulable = true
	require.NotContains(t, w.run(10*time.Minute), "CopyExchanged", "one cordoned node is ordinary maintenance")

	for _, n := range w.Nodes {
		n.Object.Spec.Unschedulable = true
	}
	require.Contains(t, w.run(time.Minute), ReasonPoolCordoned)
	for _, node := range []string{"n4", "n5", "n6"} {
		w.Nodes[node].Object.Spec.Unschedulable = false
	}
	w.run(3 * time.Second)
	require.Equal(t, []string{"n1", "n5", "n4"}, o.Status.Nodes)
	w.finishRebuilds()
	w.run(2 * Defaults().GarbageAfter)
	require.False(t, o.Status.Garbage[0].Due, "the garbage shows that n1 belongs to the old pool")
	w.Pods = nil
	w.run(3 * time.Second)
	require.Equal(t, []string{"n6", "n5", "n4"}, o.Status.Nodes, "the last replica follows")
}

func TestRequestedMoves(t *testing.T) {
	for request, want := range map[string]string{
		"n2": "invalid move", "n4 n5": `"n4" has no replica`, "n1 n4": "pod db-0 uses the replica", "n2 n9": `no node "n9"`,
		"n2 n3": "already has a replica", "n3 n4": "reduce the zone spread", "n2 n5": "has no label topology",
		"n2 n6": "without enough free space", "n2 n4:/other": `"/other" on node n4 is not one of its disks`,
		"n2 n2": "both the source and the target", "n2 n4:/d": "rebuilding a replacement on node n4",
	} {
		w := newWorld(t, 6)
		o := w.Volumes[0]
		w.zones("abcb b")
		w.listed = map[string][]health.Disk{"n4": {{Path: "/d", Free: 1 << 40}}, "n6": {{Path: "/d"}}}
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationMove, request)
		require.Len(t, w.run(time.Second), 1, request)
		require.Contains(t, w.taken[len(w.taken)-1].Message, want)
		require.NotContains(t, o.Annotations, v1alpha1.AnnotationMove)
		require.Equal(t, w.reasons[0] == ReasonMoveRefused, slices.Contains(o.Status.Nodes, "n2"), request)
	}
}

func TestAMoveIsAbortedIfItsTargetFails(t *testing.T) {
	for name, fail := range map[string]func(*world){
		"dies": func(w *world) { w.switchOff("n4") },
		"fills up": func(w *world) {
			w.reports["n4"] = health.Replica{State: status.Rebuilding, Full: true}
		},
	} {
		w := newWorld(t, 4)
		o := w.Volumes[0]
		w.zones("aabc")
		w.run(6 * time.Second)
		o.Status.Members = append(o.Status.Members, v1alpha1.Member{Replica: "new", Node: "n4", Role: v1alpha1.RoleLearner})
		fail(w)
		require.Contains(t, w.run(time.Minute), ReasonMoveAborted, name)
		require.True(t, w.Settled(o), name)
		clear(w.off)
		clear(w.stale)
		clear(w.reports)
		require.NotContains(t, w.run(retryMoveAfter/2), "CopyExchanged", name)
		require.Contains(t, message(o, v1alpha1.ConditionPlacement), "when rebalancing retries node n4", name)
		require.Contains(t, w.run(retryMoveAfter), "CopyExchanged", name)
	}
}

func TestANewNodeGetsItsShare(t *testing.T) {
	w := newWorld(t, 4)
	w.Volumes, w.Pods = nil, nil
	for i := range 10 {
		nodes := []string{"n1", "n2", "n3", "n1", "n2"}[i%3:][:3]
		o := w.addPod(fmt.Sprint("db-", i), slices.Clone(nodes)...)
		o.Spec.Size, o.Status.Used = 10<<30, "70%"
		for j := range o.Status.Members {
			o.Status.Members[j].Disk = fmt.Sprint("disk-", i)
		}
	}
	report := func() {
		w.listed = map[string][]health.Disk{}
		for node := range w.Nodes {
			used := int64(1)
			for _, o := range w.Volumes {
				if slices.Contains(volume.Concerned(o), node) {
					used += 7 << 30
				}
			}
			w.listed[node] = []health.Disk{{Path: "/d", Used: used, Free: 100<<30 - used}}
		}
	}
	report()
	require.Empty(t, w.run(time.Minute), "the default policy leaves disks below 85% alone")
	planned := w.State
	planned.Volumes, planned.Nodes = nil, map[string]Node{}
	for _, o := range w.Volumes {
		planned.Volumes = append(planned.Volumes, o.DeepCopy())
	}
	for name, n := range w.Nodes {
		n.Report = w.report(name)
		n.Report.Disks, planned.Nodes[name] = slices.Clone(n.Report.Disks), n
	}
	plan := Plan(&planned, placement.Even, 100)
	require.Len(t, plan, 6)

	w.decider.Rebalance = placement.Even
	for _, m := range plan {
		require.Equal(t, []string{"CopyExchanged"}, w.run(11*time.Second), "one move at a time")
		o := w.Volumes[slices.Index(planned.Volumes, m.Volumes[0])]
		require.Equal(t, m.Move, o.Status.Move, "the plan is what the controller does")
		require.NotEqual(t, o.Status.OwnerNode, m.From)
		w.finishRebuilds()
		report()
	}
	require.Empty(t, w.run(time.Minute))
	for _, u := range w.DiskUsages() {
		require.InDelta(t, 50, u.Percent(0), 9, u.Node)
	}
}

func TestAWitnessGoesToItsSmallNode(t *testing.T) {
	w := newWorld(t, 4)
	w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{
		WitnessNodeSelector: map[string]string{"size": "small"}}}}
	w.label("n2", "size", "small")
	w.taint("n2", "node-role.kubernetes.io/control-plane")
	w.listed = map[string][]health.Disk{"n2": {{Path: "/d", Free: 600 << 20, Capacity: 1}}}
	w.Volumes, w.Pods = nil, nil
	o := w.addPod("db-1", "n1")
	o.Spec.Size, o.Status.Used, o.Spec.Replicas, o.Spec.Witness = 100<<30, "50%", 2, true
	require.Contains(t, w.run(3*time.Second), "Resized")
	require.Equal(t, []string{"n1", "n3", "n2"}, o.Status.Nodes)
	require.Equal(t, "n2", o.Status.Witness)
	w.finishRebuilds()
	w.run(time.Minute)
	require.Equal(t, "2/2", o.Status.Copies)

	o.Spec.Replicas, o.Spec.Witness = 1, false
	require.Contains(t, w.run(3*time.Second), "Resized")
	require.Equal(t, []string{"n1"}, o.Status.Nodes)
	require.Empty(t, o.Status.Witness)
}

func TestAnAutoscalerIsAskedForANode(t *testing.T) {
	w := newWorld(t, 3)
	w.zones("abc")
	spares := func() []*corev1.Pod { return w.index().spares }
	require.Equal(t, "true", w.guard("n2").Annotations[annotationDoNotDisrupt], "its replica has nowhere to go")
	w.taint("n2", v1alpha1.TaintEvacuate)
	w.run(time.Minute)
	require.Empty(t, spares(), "nothing shows that the cluster has an autoscaler")

	w.taint("n2", "karpenter.sh/disrupted")
	require.Contains(t, w.run(5*time.Minute), "NodeRequested")
	require.Len(t, spares(), 1)
	require.Equal(t, []string{"a", "c"}, spares()[0].Spec.Affinity.NodeAffinity.
		PreferredDuringSchedulingIgnoredDuringExecution[0].Preference.MatchExpressions[0].Values)
	w.addNode("n4")
	w.run(2 * keepSpareFor)
	require.Empty(t, spares())
}

func TestASpareOnThePodsNodeDoesNotCount(t *testing.T) {
	w := newWorld(t, 1)
	w.label("n1", labelNodePool, "pool")
	w.Volumes, w.Pods = nil, nil
	w.addPod("db-1", "n1").Spec.Replicas = 3
	w.run(3 * time.Second)
	require.Len(t, w.index().spares, 2)
	w.index().spares[0].Spec.NodeName = "n1"
	w.run(2 * keepSpareFor)
	require.Len(t, w.index().spares, 3)
}

func TestAutoscalersKeepTheLastNodeOfAZone(t *testing.T) {
	w := newWorld(t, 4)
	w.zones("abcc")
	w.run(3 * time.Second)
	require.Equal(t, "false", w.guard("n2").Annotations[annotationSafeToEvict])
	require.Equal(t, "true", w.guard("n3").Annotations[annotationSafeToEvict])
}
