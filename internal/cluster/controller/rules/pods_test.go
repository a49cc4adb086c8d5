package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestFailover(t *testing.T) {
	w := newWorld(t, 3)
	pod := w.Pods[0]
	w.switchOff("n1")
	require.NotContains(t, w.run(19*time.Second), "PodFailedOver")
	require.Equal(t, []string{"n1"}, w.Volumes[0].Status.Avoid, "the node is avoided before the next pod is created")
	require.Equal(t, "2/3", w.Volumes[0].Status.Copies)
	require.Equal(t, []string{"PodFailedOver"}, w.run(2*time.Second))
	pod.Status.Phase, w.Pods = corev1.PodPending, append(w.Pods, pod)
	require.NotContains(t, w.run(4*time.Minute), "PodFailedOver", "a pod that is bound to the lost node causes no loop")
	require.Contains(t, w.run(2*time.Minute), "PodFailedOver")
}

func TestASecondNodeFailureIsFailedOverAtOnce(t *testing.T) {
	w := newWorld(t, 3)
	pod := w.Pods[0]
	w.switchOff("n1")
	require.Contains(t, w.run(22*time.Second), "PodFailedOver")
	clear(w.off)
	clear(w.stale)
	pod.Spec.NodeName, w.Pods = "n2", append(w.Pods, pod)
	w.run(30 * time.Second)
	w.switchOff("n2")
	require.Contains(t, w.run(22*time.Second), "PodFailedOver")
}

func TestFailoverNeedsTwoSignals(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"Lease not renewed":     func(w *world) { w.stale["n1"] = true },
		"Node deleted":          func(w *world) { delete(w.Nodes, "n1") },
		"out-of-service taint":  func(w *world) { w.taint("n1", corev1.TaintNodeOutOfService) },
		"no traffic to keepers": func(w *world) { w.off["n1"] = w.Now },
	} {
		w := newWorld(t, 3)
		fault(w)
		w.run(10 * time.Minute)
		require.Len(t, w.Pods, 1, "the pod was deleted on a single failure signal: %s", name)
	}
}

func TestPodsThatAreNotFailedOver(t *testing.T) {
	for name, change := range map[string]func(*world){
		"no controller":   func(w *world) { w.Pods[0].OwnerReferences = nil },
		"DaemonSet pod":   func(w *world) { w.Pods[0].OwnerReferences[0].Kind = "DaemonSet" },
		"no quorum":       func(w *world) { w.reports["n2"] = replica(status.Syncing) },
		"another volume":  func(w *world) { w.Pods[0].Annotations[spec.KeyStatus] = `{"volumes":["data","logs"]}` },
		"a foreign claim": func(w *world) { mountClaim(w.Pods[0]) },
		"failover: never": func(w *world) {
			w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{Failover: "never"}}}
		},
	} {
		w := newWorld(t, 3)
		change(w)
		w.switchOff("n1")
		require.Contains(t, w.run(time.Minute), "PodNotFailedOver", name)
		require.Len(t, w.Pods, 1, name)
	}
}

func TestMassNodeLossSuspendsFailover(t *testing.T) {
	w := newWorld(t, 5)
	w.switchOff("n1")
	w.run(5 * time.Second) // nodes renew their Leases at different times
	w.switchOff("n5")
	require.Contains(t, w.run(time.Minute), "FailoverSuspended")
	require.NotContains(t, w.run(time.Hour), "CopyExchanged")
	require.Len(t, w.Pods, 1)
}

func TestBadDisks(t *testing.T) {
	full, hanging := replica(status.InSync), replica(status.Syncing)
	full.Full, hanging.Behind = true, 7
	for name, reports := range map[string]health.Replica{"full": full, "read-only": replica(status.Offline), "hanging": hanging} {
		w := newWorld(t, 4)
		w.reports["n1"] = reports
		require.NotEmpty(t, w.run(time.Minute), "%s: expected an event", name)
		require.Equal(t, []string{"n1"}, w.Volumes[0].Status.Avoid, name)
		require.Subset(t, w.run(2*time.Minute), []string{"PodMoved", "CopyExchanged"}, name)
		require.Equal(t, []string{"n4", "n2", "n3"}, w.Volumes[0].Status.Nodes, name)
	}
}

func TestAPodDoesNotAvoidANodeForEver(t *testing.T) {
	w := newWorld(t, 3)
	w.switchOff("n1")
	w.Pods[0].Spec.NodeName, w.Pods[0].Annotations[spec.KeyStatus] = "", `{"avoided":["n1"]}`
	require.NotContains(t, w.run(time.Minute), "PodMoved")
	clear(w.off)
	require.Contains(t, w.run(time.Minute), "PodMoved")
}

func TestSidecarsRollOneAtATime(t *testing.T) {
	w := newWorld(t, 3)
	w.addPod("db-1", "n2", "n1", "n3")
	require.Empty(t, w.run(time.Minute), "a new controller alone restarts nothing")
	w.decider.SidecarImage = "new"
	require.Equal(t, []string{reasonSidecar}, w.run(time.Minute))
	first := &w.Pods[0].Status.InitContainerStatuses[0]
	first.RestartCount, first.Ready = 1, false
	require.Empty(t, w.run(time.Minute), "a bad image stops the rollout at the first pod")
	first.Ready = true
	require.Equal(t, []string{reasonSidecar}, w.run(time.Minute))
}

func TestGuardsAreEvictedOneAtATime(t *testing.T) {
	w := newWorld(t, 4)
	require.Len(t, w.OwnPods, 3)
	w.reports["n3"] = replica(status.Syncing)
	w.Nodes["n1"].Object.Spec.Unschedulable, w.Nodes["n2"].Object.Spec.Unschedulable = true, true
	w.run(5 * time.Second)
	require.False(t, w.evict("n1"), "evicted the guard of a node that a volume needs")
	clear(w.reports)
	w.run(5 * time.Second)
	require.True(t, w.evict("n2"))
	for range 10 {
		require.False(t, w.evict("n1"), "evicted the guard of a node that a volume needs")
		w.run(time.Second)
	}
	w.Nodes["n2"].Object.Spec.Unschedulable = false
	w.run(5 * time.Second)
	require.True(t, w.evict("n1"))
	require.NotNil(t, w.guard("n2"))
}

func TestControllersAreSpreadAcrossNodes(t *testing.T) {
	w := newWorld(t, 3)
	w.Self.Spec.NodeName, w.Self.Status = "n1", running()
	w.OwnPods = append(w.OwnPods, w.Self, w.Self.DeepCopy())
	w.taint("n2", corev1.TaintNodeUnschedulable)
	w.taint("n3", corev1.TaintNodeUnschedulable)
	require.Empty(t, w.run(time.Hour))
	w.addNode("n3")
	require.Equal(t, []string{"PodMoved"}, w.run(10*time.Second))
}

func TestFollowersAreNotSuspect(t *testing.T) {
	w := newWorld(t, 3)
	for range 3 { // a kubelet renews its Lease at intervals slightly above 10 s
		w.unheard, w.stale["n2"] = "n2", true
		w.run(13 * time.Second)
		require.Empty(t, w.taken)
		clear(w.stale)
		w.run(time.Second)
	}
}

func TestASlowStartIsNoFault(t *testing.T) {
	w := newWorld(t, 3)
	w.Pods[0].Status.Conditions, w.reports["n1"] = nil, replica("")
	require.NotContains(t, w.run(10*time.Minute), "PodMoved")
	w.Pods[0].Status.InitContainerStatuses[0].RestartCount = 3
	require.Contains(t, w.run(3*time.Minute), "PodMoved")
}

func TestAPodWithoutDataLeavesALostNode(t *testing.T) {
	w := newWorld(t, 3)
	w.addPending("db-1")
	w.Pods[1].Status = corev1.PodStatus{Phase: corev1.PodPending}
	w.switchOff("n1")
	w.run(time.Minute)
	require.Empty(t, w.Pods)
}
