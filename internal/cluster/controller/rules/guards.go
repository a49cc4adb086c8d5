package rules

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// A drain ignores DaemonSet pods, including keepers. Each node with replicas therefore has a guard:
// an idle pod that the drain must evict. The webhook refuses to evict a guard without LabelMayGo,
// and a PodDisruptionBudget allows one labeled guard to be evicted at a time.
//
// A cordoned node is expected to return, so its guard may go if all volumes keep a quorum without
// it. A node that an autoscaler is removing keeps its guard until it has no replica left.
const (
	// Guard is the name of the guard pods, and of a budget that only serves as their owner.
	Guard       = "remora-guard"
	mayGoBudget = Guard + "-may-go"
	LabelMayGo  = v1alpha1.LabelMayGo
	labelName   = "app.kubernetes.io/name"
)

// guard returns a node's guard pod, or nil if it has none or the guard is terminating.
func (s *State) guard(node string) *corev1.Pod { return cmp.Or(s.index().guards[node]...) }

// Drained reports whether a node has been drained, and may therefore be shut down at any time.
func (s *State) Drained(node string) bool { return s.Nodes[node].Cordoned() && s.guard(node) == nil }

// Blocking returns the volumes that block the drain of a node, because they would have no quorum on
// the remaining undrained nodes.
func (s *State) Blocking(node string) (volumes []*v1alpha1.VolumeObject) {
	for _, o := range s.index().volumesOn[node] {
		without := append(s.unwritable(o), node)
		voters := 0 // more than the volume should have while it shrinks
		for _, m := range o.Status.Members {
			if s.Drained(m.Node) {
				without = append(without, m.Node)
			}
			if m.Votes() {
				voters++
			}
		}
		// A single-replica volume blocks no drain, because the drain would wait forever.
		if max(voters, new(o.Volume()).Voters()) > 1 && !s.Majority(o, without...) {
			volumes = append(volumes, o)
		}
	}
	return volumes
}

// unwritable returns the nodes whose replicas cannot stand in for another one, because their disks
// are full or faulty. It returns none if the volume depends on them already.
func (s *State) unwritable(o *v1alpha1.VolumeObject) (nodes []string) {
	for _, m := range o.Status.Members {
		if s.Replica(o, m).Full || s.faultUnder(m) != "" {
			nodes = append(nodes, m.Node)
		}
	}
	if len(nodes) > 0 && !s.Majority(o, nodes...) {
		return nil
	}
	return nodes
}

// guardRules maintains the pods that delay drains and request nodes.
type guardRules struct {
	*pass
	spares map[string]*corev1.Pod // the spare guards that this pass needs, by name
}

func (p *guardRules) guardNodes() {
	owner := p.Budgets[Guard]
	if owner == nil || p.Self == nil {
		return
	}
	var mayGo, stay []*corev1.Pod
	for i, node := range p.index().nodes {
		switch guard, cordoned := p.maintainGuard(node, owner, p.inRotation(i)), p.Nodes[node].Cordoned(); {
		case guard == nil:
		case p.Nodes[node].Removing():
			p.do(Notify, guard, normal("RemovalWaits", "the node is being removed, which waits until its replicas have "+
				"moved to other nodes; for details: kubectl remora drain-check %s", node))
			stay = append(stay, guard)
		case cordoned && (p.allHealthy(p.index().volumesOn[node]) || len(p.Blocking(node)) == 0):
			mayGo = append(mayGo, guard)
		case cordoned:
			p.do(Notify, guard, warning("DrainWaits", "the drain is blocked because volumes would lose quorum without "+
				"this node; for details: kubectl remora drain-check %s", node))
			fallthrough
		default:
			stay = append(stay, guard)
		}
	}
	// The budget neither counts nor protects a guard that is starting, so such a guard must go
	// alone.
	if i := slices.IndexFunc(mayGo, p.starting); i >= 0 {
		stay, mayGo = slices.Concat(stay, mayGo[:i], mayGo[i+1:]), mayGo[i:i+1]
	}
	// Apply these steps in order, one per pass, so that two guards are never evictable at once.
	if !p.label(stay, false) && !p.allowOne(mayGo, owner) {
		p.label(mayGo, true)
	}
}

// guardStartTimeout is how long a guard that does not become ready delays the drains of other
// nodes.
const guardStartTimeout = 5 * time.Minute

// starting reports whether a guard is expected to become ready.
func (p *guardRules) starting(guard *corev1.Pod) bool {
	return !Ready(guard) && p.Nodes[guard.Spec.NodeName].Report != nil &&
		!p.lasted(guardStartTimeout, fact{what: "starting", of: string(guard.UID)})
}

// label adds or removes LabelMayGo on the guards, and reports whether any guard needed a change.
func (p *guardRules) label(guards []*corev1.Pod, mayGo bool) (changed bool) {
	value := "null"
	if mayGo {
		value = `"true"`
	}
	for _, guard := range guards {
		if _, has := guard.Labels[LabelMayGo]; has != mayGo {
			changed = true
			p.actions = append(p.actions,
				Action{Verb: Patch, Object: guard, Patch: fmt.Sprintf(`{"metadata":{"labels":{%q:%s}}}`, LabelMayGo, value)})
		}
	}
	return changed
}

// allowOne sets the budget's minAvailable so that only one of the guards can be evicted, and
// reports whether the budget needed a change. A constant maxUnavailable would be simpler, but works
// only for the pods of workloads.
func (p *guardRules) allowOne(guards []*corev1.Pod, owner *policyv1.PodDisruptionBudget) bool {
	ready := slices.DeleteFunc(slices.Clone(guards), func(pod *corev1.Pod) bool { return !Ready(pod) })
	keep := intstr.FromInt(max(len(ready)-1, 0))
	budget, verb := p.Budgets[mayGoBudget].DeepCopy(), Update
	if budget == nil {
		budget, verb = &policyv1.PodDisruptionBudget{ObjectMeta: OwnedBy(owner, mayGoBudget, guardLabels())}, Create
	} else if reflect.DeepEqual(budget.Spec.MinAvailable, &keep) {
		return false
	}
	budget.Spec = policyv1.PodDisruptionBudgetSpec{MinAvailable: &keep, UnhealthyPodEvictionPolicy: new(policyv1.AlwaysAllow),
		Selector: &metav1.LabelSelector{MatchLabels: map[string]string{labelName: Guard, LabelMayGo: "true"}}}
	p.do(verb, budget, Event{})
	return true
}

// OwnedBy returns metadata that makes the budget the object's controller, so that uninstalling
// Remora deletes the object. A drain also refuses to evict pods that have no controller.
func OwnedBy(budget *policyv1.PodDisruptionBudget, name string, labels map[string]string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: budget.Namespace, Name: name, Labels: labels,
		OwnerReferences: []metav1.OwnerReference{
			{APIVersion: "policy/v1", Kind: "PodDisruptionBudget", Name: budget.Name, UID: budget.UID, Controller: new(true)}}}
}
