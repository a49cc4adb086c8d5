package rules

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestAutoscalerRemovesANodeOnlyWithoutReplicas(t *testing.T) {
	for _, key := range []string{"karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler"} {
		w := newWorld(t, 3)
		w.taint("n2", key)
		w.Nodes["n2"].Object.Spec.Unschedulable = key != "karpenter.sh/disrupted"
		require.Contains(t, w.run(time.Minute), "RemovalWaits")
		require.False(t, w.evict("n2"), "the volume would keep a quorum, but never get this replica back")
		for _, toleration := range w.guard("n2").Spec.Tolerations {
			require.Equal(t, corev1.TaintEffectNoExecute, toleration.Effect, "Karpenter ignores a pod that tolerates its taint")
		}

		w.addNode("n4")
		require.Contains(t, w.run(5*time.Second), "CopyExchanged")
		require.Equal(t, []string{"n1", "n4", "n3"}, w.Volumes[0].Status.Nodes)
		require.False(t, w.evict("n2"))
		w.Volumes[0].Status.Members[1] = v1alpha1.Member{Replica: "new", Node: "n4", Role: v1alpha1.RoleVoter}
		w.run(5 * time.Second)
		require.Nil(t, w.guard("n2"))
	}
}

func TestAutoscalersKeepTheNodeOfASingleReplica(t *testing.T) {
	w := newWorld(t, 4)
	for _, node := range []string{"n3", "n4"} {
		o := w.addPod("single-"+node, node)
		o.Status.Grouped, o.Status.Nodes = false, nil
	}
	w.Pods = w.Pods[:1] // a running pod has the annotations itself
	w.run(5 * time.Second)
	for node, keep := range map[string]bool{"n2": false, "n3": true, "n4": true} {
		require.Equal(t, strconv.FormatBool(!keep), w.guard(node).Annotations[annotationSafeToEvict], node)
		require.Equal(t, keep, w.guard(node).Annotations[annotationDoNotDisrupt] == "true", node)
	}
	w.Nodes["n4"].Object.Spec.Unschedulable = true
	w.run(5 * time.Second)
	require.True(t, w.evict("n4"), "a single replica must not block a drain")
}

func TestGuardOfAnOlderReleaseIsReplacedWithoutAGap(t *testing.T) {
	w := newWorld(t, 3)
	old := w.guard("n2")
	w.Self.Spec.Containers[0].Image = "remora:next"
	for range 3 {
		w.run(time.Second)
		require.NotNil(t, w.guard("n2"))
	}
	require.NotContains(t, w.OwnPods, old)
	require.Equal(t, "remora:next", w.guard("n2").Spec.Containers[0].Image)
}

func TestGuardDisplacesNoPod(t *testing.T) {
	w := newWorld(t, 3)
	w.remove(w.guard("n2"))
	w.AtPodLimit = func(node string) bool { return node == "n2" }
	require.Equal(t, []string{"GuardMissing"}, w.run(3*time.Second))
	require.Nil(t, w.guard("n2"))

	w = newWorld(t, 3)
	old := w.guard("n2")
	w.AtPodLimit, w.Self.Spec.Containers[0].Image = func(node string) bool { return node == "n2" }, "remora:next"
	require.Empty(t, w.run(3*time.Second))
	require.Same(t, old, w.guard("n2"))
}

func TestGuardNames(t *testing.T) {
	long := strings.Repeat("a", 250)
	require.Empty(t, validation.IsDNS1123Label(guardName(long+".b", "remora")))
	require.NotEqual(t, guardName(long+".b", "remora"), guardName(long+".c", "remora"))
}

func TestAVolumeThatShrinksKeepsItsQuorum(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	o.Spec.Replicas, o.Status.Replicas, o.Status.Grouped, o.Status.Nodes = 1, 1, true, []string{"n1"}
	o.Status.Members[1].Role, o.Status.Members[2].Role = v1alpha1.RoleLeaving, v1alpha1.RoleLeaving
	w.switchOff("n3")
	w.Nodes["n2"].Object.Spec.Unschedulable = true
	require.Contains(t, w.run(5*time.Second), "DrainWaits")
	require.False(t, w.evict("n2"), "the leaving replicas still vote")
}

func TestAGuardThatIsStartingGoesAlone(t *testing.T) {
	w := newWorld(t, 3)
	w.guard("n2").Status = corev1.PodStatus{Phase: corev1.PodPending}
	w.Nodes["n2"].Object.Spec.Unschedulable, w.Nodes["n3"].Object.Spec.Unschedulable = true, true
	w.run(5 * time.Second)
	require.Contains(t, w.guard("n2").Labels, LabelMayGo)
	require.False(t, w.evict("n3"), "the guard of n2 could be evicted at the same time")
}
