package rules

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// lead makes the replica on a node the leader, with the given measurements.
func (w *world) lead(node string, found health.Obstacles) {
	r := replica(status.InSync)
	r.Leader, r.Term, r.Obstacles = memberOn(new(w.Volumes[0].Volume()), node).Replica, 9, &found
	w.reports[node] = r
}

// newBlockedWorld has a pod whose node reaches no other.
func newBlockedWorld(t *testing.T) *world {
	w, others := newWorld(t, 4), []string{"n2", "n3"}
	w.reports["n1"] = health.Replica{State: status.Syncing}
	w.lead("n2", health.Obstacles{Links: []health.FailedLink{{Node: "n1"}}})
	w.blocked = []health.Blocked{{Volume: w.Volumes[0].ID(), Pod: "db-0", Unreachable: others, CutOff: others}}
	return w
}

func TestABlockedPodIsReportedAndThenMoved(t *testing.T) {
	w := newBlockedWorld(t)
	require.Equal(t, []string{ReasonBlocked}, w.run(10*time.Second))
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionReady), "pod db-0 on node n1 are blocked, because it cannot reach n2 and n3")
	require.Contains(t, w.BlockedFix(w.Volumes[0]), "kubectl cordon n1; kubectl -n shop delete pod db-0 --force")
	require.Contains(t, w.run(20*time.Second), "PodFailedOver")
	w.run(time.Minute)
	require.Equal(t, []string{"n1"}, w.Volumes[0].Status.Avoid)
	w.run(2 * time.Minute)
	require.Empty(t, w.Volumes[0].Status.Avoid)
}

func TestABlockedPodIsMovedOnlyIfThatHelps(t *testing.T) {
	for name, change := range map[string]func(*world){
		"the fault follows the pod": func(w *world) { w.blocked[0].CutOff = nil },
		"another leader would do":   func(w *world) { w.blocked[0].CutOff = []string{"n2"} },
		"the leader reaches it":     func(w *world) { w.lead("n2", health.Obstacles{}) },
		"all links are bad": func(w *world) {
			w.lead("n2", health.Obstacles{Links: []health.FailedLink{{Node: "n1"}, {Node: "n3"}}})
		},
		"no quorum elsewhere":      func(w *world) { w.reports["n3"] = replica(status.Syncing) },
		"no other node accepts it": func(w *world) { w.Pods[0].Spec.NodeSelector = map[string]string{"only": "here"} },
		"an earlier pod's report":  func(w *world) { w.blocked[0].Pod = "other" },
	} {
		w := newBlockedWorld(t)
		change(w)
		w.run(10 * time.Minute)
		require.Len(t, w.Pods, 1, name)
		require.Empty(t, w.Volumes[0].Status.Avoid, name)
	}
}

func TestAPodIsMovedIfItIsBlockedMostOfTheTime(t *testing.T) {
	for seconds, pods := range map[time.Duration]int{6: 1, 14: 0} {
		w := newBlockedWorld(t)
		blocked := w.blocked
		for range 20 {
			w.blocked = blocked
			w.run(seconds * time.Second)
			w.blocked = nil
			w.run((20 - seconds) * time.Second)
		}
		require.Len(t, w.Pods, pods, "blocked for %d of 20 s", seconds)
	}
}

func TestASlowDiskMovesAPodOnce(t *testing.T) {
	w := newWorld(t, 3)
	next := w.Pods[0].DeepCopy()
	w.lead("n1", health.Obstacles{Disks: []health.SlowDisk{{Node: "n1"}}})
	require.NotContains(t, w.run(4*time.Minute), "PodMoved")
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "n1 is on a disk that is far slower")
	w.lead("n1", health.Obstacles{Disks: []health.SlowDisk{{Node: "n1", Failed: true}}})
	require.Contains(t, w.run(30*time.Second), "PodMoved")

	next.UID, next.Spec.NodeName = "next", "n2"
	w.Pods, w.Volumes[0].Status.OwnerUID, w.Volumes[0].Status.OwnerNode = []*corev1.Pod{next}, "next", "n2"
	clear(w.reports)
	w.lead("n2", health.Obstacles{Disks: []health.SlowDisk{{Node: "n2", Failed: true}}})
	require.NotContains(t, w.run(50*time.Minute), "PodMoved", "the slowness follows the pod")
	require.Contains(t, w.run(20*time.Minute), "PodMoved")
}

func TestAHungDiskFailsItsPodOver(t *testing.T) {
	w := newWorld(t, 3)
	w.reports["n1"] = health.Replica{Format: 1}
	w.lead("n2", health.Obstacles{Links: []health.FailedLink{{Node: "n1"}}})
	require.NotContains(t, w.run(time.Minute), "PodFailedOver", "the sidecar may only be frozen")
	w.disks = map[string]health.DiskFault{"n1": health.DiskSlow}
	require.Contains(t, w.run(30*time.Second), "PodFailedOver")
}

func TestAnUnreachableReplicaIsReplaced(t *testing.T) {
	w := newWorld(t, 4)
	w.reports["n3"] = replica(status.Syncing)
	w.lead("n1", health.Obstacles{Links: []health.FailedLink{{Node: "n3"}}})
	require.NotContains(t, w.run(14*time.Minute), "CopyExchanged")
	require.Contains(t, message(w.Volumes[0], v1alpha1.ConditionCopies), "n3 cannot be reached from node n1")
	require.Contains(t, w.run(2*time.Minute), "CopyExchanged")
}

func TestALostZoneFailsOverWithoutARebuild(t *testing.T) {
	w := newWorld(t, 5)
	w.zones("abcba")
	w.switchOff("n1")
	w.run(5 * time.Second)
	w.switchOff("n5")
	require.Subset(t, w.run(30*time.Second), []string{"ZoneLost", "PodFailedOver"})
	require.Equal(t, []string{"n1", "n5"}, w.Volumes[0].Status.Avoid)
	require.NotContains(t, w.run(2*time.Hour), "CopyExchanged")
	delete(w.Nodes, "n1")
	require.Contains(t, w.run(2*time.Minute), "CopyExchanged")
}

func TestFailuresBeyondOneZoneSuspendFailover(t *testing.T) {
	for _, off := range [][]string{{"n1", "n4", "n5", "n6"}, {"n1", "n2", "n3", "n4", "n5", "n6"}} {
		w := newWorld(t, 6)
		w.zones("abcabc")
		w.switchOff(off...)
		require.Contains(t, w.run(time.Minute), "FailoverSuspended")
		require.Len(t, w.Pods, 1)
	}
}

func TestAnIsolatedControllerDecidesNothing(t *testing.T) {
	w := newWorld(t, 4)
	own := func(name, node string) *corev1.Pod {
		return &corev1.Pod{Labels: map[string]string{labelName: name},
			Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{}}}, Status: running()}
	}
	w.Self = own("remora-controller", "n4")
	for _, node := range []string{"n1", "n2", "n3"} {
		w.OwnPods, w.off[node] = append(w.OwnPods, own("remora-node", node)), w.Now
	}
	w.addPending("new-0")
	require.Equal(t, []string{"ControllerIsolated"}, w.run(time.Hour))
	require.Empty(t, w.Volumes[1].Status.Nodes)
	require.False(t, w.decider.ShouldHandOver(), "no other controller runs")
	require.False(t, w.decider.Connected())
	w.OwnPods = append(w.OwnPods, own("remora-controller", "n1"))
	w.run(time.Second)
	require.True(t, w.decider.ShouldHandOver())

	clear(w.off)
	w.run(time.Second)
	require.False(t, w.decider.Connected(), "one successful poll is not enough")
	w.run(time.Minute)
	require.False(t, w.decider.ShouldHandOver())
	require.True(t, w.decider.Connected())
	for i := range 30 {
		w.off = map[string]time.Time{fmt.Sprint("n", 1+i%3): w.Now}
		w.run(time.Second)
	}
	require.True(t, w.decider.ShouldHandOver(), "a third of the polls fail")
	require.False(t, w.decider.Connected())

	w.OwnPods = nil
	for node := range w.Nodes {
		w.off[node] = w.Now
	}
	w.run(time.Minute)
	require.False(t, w.decider.Connected(), "no node plugin runs")
}
