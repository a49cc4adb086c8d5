package rules

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

// world simulates a cluster in which actions take effect immediately. By default, its nodes report
// every member as in sync.
type world struct {
	State
	t        *testing.T
	decider  *Decider
	stale    map[string]bool             // nodes whose Leases are not renewed
	off      map[string]time.Time        // when each powered-off node went down
	reports  map[string]health.Replica   // by node; overrides the report of every replica there
	disks    map[string]health.DiskFault // by node
	listed   map[string][]health.Disk    // by node; the disks of its --disk flags
	unheard  string                      // a healthy node from which no keeper receives traffic
	reasons  []string                    // reasons of the events in the last run
	blocked  []health.Blocked            // reported by n1
	reported map[Event]bool
	taken    []Action
}

// newWorld creates nodes n1 to nN, and pod db-0 on n1 with replicas on the first three nodes.
func newWorld(t *testing.T, nodes int) *world {
	w := &world{t: t, decider: New(Defaults()), stale: map[string]bool{}, off: map[string]time.Time{},
		reports: map[string]health.Replica{}, reported: map[Event]bool{}}
	w.State = State{Now: time.Unix(1e9, 0), Nodes: map[string]Node{},
		Self:    &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{}}}},
		Budgets: map[string]*policyv1.PodDisruptionBudget{Guard: {}}}
	for i := range nodes {
		w.addNode(fmt.Sprint("n", i+1))
	}
	w.addPod("db-0", "n1", "n2", "n3")
	require.Empty(t, w.run(3*time.Second))
	return w
}

func (w *world) addNode(name string) { w.Nodes[name] = Node{Object: &corev1.Node{}} }

func running() corev1.PodStatus {
	return corev1.PodStatus{Phase: corev1.PodRunning,
		Conditions:            []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		InitContainerStatuses: []corev1.ContainerStatus{{Name: "remora", Ready: true}}}
}

func (w *world) addPod(name string, nodes ...string) *v1alpha1.VolumeObject {
	w.Pods = append(w.Pods, &corev1.Pod{Status: running(),
		Namespace: "shop", Name: name, UID: types.UID(name),
		Annotations:     map[string]string{spec.KeyStatus: `{"volumes":["data"]}`},
		OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}},
		Spec: corev1.PodSpec{NodeName: nodes[0],
			InitContainers: []corev1.Container{{Name: "remora", Image: "old", Args: []string{"--mode=node"}}}}})
	o := volumetest.Ready(name, nodes...)
	w.Volumes = append(w.Volumes, o)
	return o
}

func (w *world) switchOff(nodes ...string) {
	for _, node := range nodes {
		w.off[node], w.stale[node] = w.Now, true
	}
}

func (w *world) taint(node, key string) {
	w.Nodes[node].Object.Spec.Taints = []corev1.Taint{{Key: key, Effect: corev1.TaintEffectNoSchedule}}
}

func (w *world) report(name string) *health.Node {
	if _, off := w.off[name]; off {
		return nil
	}
	r := &health.Node{Keeper: true, Free: 1 << 40, Replicas: map[string]health.Replica{}, Silent: map[string]time.Duration{}}
	r.Disk, r.Disks = w.disks[name], w.listed[name]
	for _, o := range w.Volumes {
		for _, m := range o.Status.Members {
			r.Silent[m.Node] = w.Now.Sub(cmp.Or(w.off[m.Node], w.Now))
			r.Replicas[health.ReplicaKey(o.ID(), m.Replica)] = cmp.Or(w.reports[m.Replica], w.reports[name], replica(status.InSync))
		}
	}
	if name == "n1" {
		r.Blocked = w.blocked
	}
	if w.unheard != "" {
		r.Silent[w.unheard] = time.Hour
	}
	return r
}

func replica(state string) health.Replica {
	return health.Replica{State: state, Leader: "1"}
}

// run advances time by d, in at most 200 passes, and returns the reasons of the resulting events.
func (w *world) run(d time.Duration) []string {
	w.reasons, w.taken = nil, nil
	for end := w.Now.Add(d); w.Now.Before(end); w.Now = w.Now.Add(max(time.Second, d/200)) {
		for name, n := range w.Nodes {
			if n.Report = w.report(name); !w.stale[name] {
				n.Renewed = w.Now
			}
			w.Nodes[name] = n
		}
		for _, a := range w.decider.Decide(&w.State) {
			if a.Reason != "" && (a.Verb != Notify || !w.reported[a.Event]) {
				w.reasons, w.reported[a.Event] = append(w.reasons, a.Reason), true
			}
			if a.Verb != Notify {
				w.take(a)
			}
		}
	}
	return w.reasons
}

func (w *world) take(a Action) {
	w.decider.Done(a, w.Now)
	w.taken = append(w.taken, a)
	switch o := a.Object.(type) {
	case *v1alpha1.VolumeObject:
		i := slices.IndexFunc(w.Volumes, func(v *v1alpha1.VolumeObject) bool { return v.Name == o.Name })
		if *w.Volumes[i] = *o; a.Verb == Delete {
			w.Volumes[i].DeletionTimestamp = new(metav1.NewTime(w.Now))
		}
		if o.DeletionTimestamp != nil && len(o.Finalizers) == 0 {
			w.Volumes = slices.Delete(w.Volumes, i, i+1)
		}
	case *policyv1.PodDisruptionBudget:
		w.Budgets[o.Name] = o
	case *corev1.ConfigMap:
		if w.Tombstones = nil; a.Verb == Create || a.Verb == Update {
			w.Tombstones = append(w.Tombstones, o)
		}
	case *corev1.Pod:
		switch a.Verb {
		case Create:
			o.Status, w.OwnPods = running(), append(w.OwnPods, o)
		case Patch:
			require.NoError(w.t, json.Unmarshal([]byte(a.Patch), o))
			maps.DeleteFunc(o.Labels, func(_, value string) bool { return value == "" })
		default:
			w.remove(o)
		}
	}
}

func (w *world) remove(pod *corev1.Pod) {
	this := func(p *corev1.Pod) bool { return p == pod }
	w.Pods, w.OwnPods = slices.DeleteFunc(w.Pods, this), slices.DeleteFunc(w.OwnPods, this)
}

// evict simulates a drain's attempt to evict a node's guard, and reports whether the budgets allow
// it.
func (w *world) evict(node string) bool {
	mayGo := slices.DeleteFunc(slices.Clone(w.OwnPods), func(p *corev1.Pod) bool { return p.Labels[LabelMayGo] == "" })
	allowed := slices.Contains(mayGo, w.guard(node)) && len(mayGo) > w.Budgets[mayGoBudget].Spec.MinAvailable.IntValue()
	if allowed {
		w.remove(w.guard(node))
	}
	return allowed
}

func message(o *v1alpha1.VolumeObject, condition string) string {
	return apimeta.FindStatusCondition(o.Status.Conditions, condition).Message
}
