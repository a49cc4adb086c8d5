package rules

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// largeWorld returns a settled cluster with ten three-replica volumes for each node, and a function
// that runs one pass after the given time.
func largeWorld(nodes int) (*world, func(time.Duration) []Action) {
	w := &world{decider: New(Defaults()), Now: time.Unix(1e9, 0), Nodes: map[string]Node{}, KeptKeys: map[string]bool{},
		Self:    &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{}}}},
		Budgets: map[string]*policyv1.PodDisruptionBudget{Guard: {}}}
	name := func(n int) string { return fmt.Sprint("n", n%nodes) }
	for n := range nodes {
		w.Nodes[name(n)] = Node{Object: &corev1.Node{}, Report: &health.Node{Keeper: true, Free: 1 << 40, Replicas: map[string]health.Replica{}}}
	}
	byName := map[string]*v1alpha1.VolumeObject{}
	for n := range 10 * nodes {
		o := w.addPod(fmt.Sprint("db-", n), name(n), name(n+1), name(n+2+n/nodes))
		byName[o.Name], w.KeptKeys[o.ID()] = o, true
		for _, m := range o.Status.Members {
			w.Nodes[m.Node].Report.Replicas[health.ReplicaKey(o.ID(), m.Replica)] = replica(status.InSync)
		}
	}
	pass := func(after time.Duration) []Action {
		w.Now = w.Now.Add(after)
		for name, n := range w.Nodes {
			n.Renewed = w.Now
			w.Nodes[name] = n
		}
		return w.decider.Decide(&w.State)
	}
	for _, a := range pass(0) {
		if o, ok := a.Object.(*v1alpha1.VolumeObject); ok {
			*byName[o.Name] = *o
			byName[o.Name].ResourceVersion = "1"
		} else {
			w.take(a)
		}
	}
	pass(0)
	return w, pass
}

var wholePool = map[string]func(w *world, node string){
	"healthy":  func(*world, string) {},
	"cordoned": func(w *world, node string) { w.Nodes[node].Object.Spec.Unschedulable = true },
	"removing": func(w *world, node string) { w.taint(node, "karpenter.sh/disrupted") },
}

// BenchmarkPass measures Decide for 1,000 nodes that are all in the same state, and 10,000 volumes.
func BenchmarkPass(b *testing.B) {
	for state, change := range wholePool {
		b.Run(state, func(b *testing.B) {
			w, pass := largeWorld(1000)
			for node := range w.Nodes {
				change(w, node)
			}
			for b.Loop() {
				pass(time.Second)
			}
		})
	}
}

// The memory that a pass allocates stands in for its time, which a test cannot measure reliably.
func TestPassIsLinear(t *testing.T) {
	longtest.Skip(t)
	for state, change := range wholePool {
		allocated := func(nodes int) float64 {
			w, pass := largeWorld(nodes)
			for node := range w.Nodes {
				change(w, node)
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			pass(time.Second)
			runtime.ReadMemStats(&after)
			return float64(after.TotalAlloc - before.TotalAlloc)
		}
		require.Less(t, allocated(200)/allocated(20), 15.0, state)
	}
}

func TestSteadyVolumesAreStillReconciled(t *testing.T) {
	w, pass := largeWorld(150)
	updates := func(passes int) int {
		updated := map[string]bool{}
		for range passes {
			for _, a := range pass(usageEvery / 4) {
				if _, ok := a.Object.(*v1alpha1.VolumeObject); ok && a.Verb == Update {
					updated[a.Object.GetName()] = true
				}
			}
		}
		return len(updated)
	}
	require.Zero(t, updates(1))
	w.Nodes["n7"].Report.Disk = health.DiskFailing
	require.Equal(t, 30, updates(1), "a problem must not wait for the rotation")
	w.Nodes["n7"].Report.Disk = ""

	for _, o := range w.Volumes {
		o.Status.Used = "1%"
		r := replica(status.InSync)
		r.Usage = health.Usage{Bytes: 100, UsedBytes: 50}
		w.Nodes[o.Status.OwnerNode].Report.Replicas[health.ReplicaKey(o.ID(), o.Status.Members[0].Replica)] = r
	}
	require.Equal(t, len(w.Volumes), updates(8), "timers must keep running while a volume is skipped")
}

func TestVolumesOnCordonedNodesWaitCheaply(t *testing.T) {
	w, pass := largeWorld(150)
	due := func() int {
		p := w.decider.newPass(&w.State)
		p.grants = p.newGrantRules()
		volumes, _ := p.splitSteady()
		return len(volumes)
	}
	for _, n := range w.Nodes {
		n.Object.Spec.Unschedulable = true
	}
	require.Equal(t, len(w.Volumes), due(), "a cordon must not wait for the rotation")
	pass(time.Second)
	require.LessOrEqual(t, due(), steadyPerPass)

	w.Nodes["new"] = Node{Object: &corev1.Node{}, Report: &health.Node{Keeper: true, Free: 1 << 40}}
	require.True(t, slices.ContainsFunc(pass(time.Second), func(a Action) bool { return a.Reason == "CopyExchanged" }),
		"replicas leave as soon as there is another node")
}
