package rules

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// A drain ignores DaemonSet pods, including keepers. Each node with replicas therefore has a guard:
// an idle pod that the drain must evict. Two PodDisruptionBudgets control the eviction. The first
// protects every guard without LabelMayGo, and the second allows one labeled guard to be evicted at
// a time.
const (
	// Guard is the name of the guard pods, and of the first budget, which owns them.
	Guard       = "remora-guard"
	mayGoBudget = Guard + "-may-go"
	LabelMayGo  = v1alpha1.Group + "/may-go"
	labelName   = "app.kubernetes.io/name"
)

// guard returns a node's guard pod, or nil if it has none or the guard is terminating.
func (s *State) guard(node string) *corev1.Pod {
	for _, pod := range s.OwnPods {
		if pod.Spec.NodeName == node && pod.Labels[labelName] == Guard && pod.DeletionTimestamp == nil {
			return pod
		}
	}
	return nil
}

// Drained reports whether a node has been drained, and may therefore be shut down at any time.
func (s *State) Drained(node string) bool { return s.Nodes[node].cordoned() && s.guard(node) == nil }

// Blocking returns the volumes that block the drain of a node, because they would have no quorum on
// the remaining undrained nodes.
func (s *State) Blocking(node string) (volumes []*v1alpha1.VolumeObject) {
	without := []string{node}
	for name := range s.Nodes {
		if s.Drained(name) {
			without = append(without, name)
		}
	}
	for _, o := range s.Volumes {
		if v := o.Volume(); guarded(&v) && volume.HasMember(&v, node) &&
			!s.Majority(o, slices.Concat(without, s.unwritable(o))...) {
			volumes = append(volumes, o)
		}
	}
	return volumes
}

// unwritable returns the nodes whose replicas cannot stand in for another one, because their disks
// are full or faulty. It returns none if the volume depends on them already.
func (s *State) unwritable(o *v1alpha1.VolumeObject) (nodes []string) {
	for _, m := range o.Status.Members {
		if s.Replica(o, m).Full || s.Nodes[m.Node].diskFault() != "" {
			nodes = append(nodes, m.Node)
		}
	}
	if !s.Majority(o, nodes...) {
		return nil
	}
	return nodes
}

// guarded reports whether a volume can block drains. A single-replica volume cannot, because the
// drain would wait forever.
func guarded(v *v1alpha1.Volume) bool { return v.Phase == v1alpha1.VolumeReady && v.Voters() > 1 }

func (p *pass) guardNodes() {
	owner := p.Budgets[Guard]
	if owner == nil || p.Self == nil {
		return
	}
	hasReplicas := map[string]bool{}
	for _, o := range p.Volumes {
		for _, m := range o.Status.Members {
			hasReplicas[m.Node] = hasReplicas[m.Node] || !m.Lost && guarded(new(o.Volume()))
		}
	}
	var mayGo, stay []*corev1.Pod
	for _, node := range slices.Sorted(maps.Keys(p.Nodes)) {
		switch guard, cordoned := p.guard(node), p.Nodes[node].cordoned(); {
		case guard == nil:
			if hasReplicas[node] && !cordoned {
				p.do(Create, p.newGuard(node, owner), Event{})
			}
		case !hasReplicas[node] || guard.Status.Phase == corev1.PodFailed || guard.Status.Phase == corev1.PodSucceeded:
			p.do(Delete, guard, Event{})
		case cordoned && len(p.Blocking(node)) == 0:
			mayGo = append(mayGo, guard)
		case cordoned:
			p.do(Notify, guard, warning("DrainWaits", "the drain is blocked because volumes would lose quorum without "+
				"this node; for details: kubectl remora drain-check %s", node))
			fallthrough
		default:
			stay = append(stay, guard)
		}
	}
	// Apply these steps in order, one per pass, so that two guards are never evictable at once.
	if !p.label(stay, false) && !p.allowOne(mayGo, owner) {
		p.label(mayGo, true)
	}
}

// label adds or removes LabelMayGo on the guards, and reports whether any guard needed a change.
func (p *pass) label(guards []*corev1.Pod, mayGo bool) (changed bool) {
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

// allowOne sets the second budget's minAvailable so that only one of the guards can be evicted, and
// reports whether the budget needed a change. A constant maxUnavailable would be simpler, but works
// only for the pods of workloads.
func (p *pass) allowOne(guards []*corev1.Pod, owner *policyv1.PodDisruptionBudget) bool {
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

func guardLabels() map[string]string {
	return map[string]string{labelName: Guard, "app.kubernetes.io/part-of": "remora"}
}

func (p *pass) newGuard(node string, owner *policyv1.PodDisruptionBudget) *corev1.Pod {
	own := p.Self.Spec.DeepCopy()
	return &corev1.Pod{ObjectMeta: OwnedBy(owner, Guard+"-"+node, guardLabels()), Spec: corev1.PodSpec{
		NodeName: node, Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
		PriorityClassName: own.PriorityClassName, ImagePullSecrets: own.ImagePullSecrets,
		ServiceAccountName: own.ServiceAccountName, AutomountServiceAccountToken: new(false),
		SecurityContext: own.SecurityContext, TerminationGracePeriodSeconds: new(int64(1)),
		Containers: []corev1.Container{{Name: "guard", Image: own.Containers[0].Image,
			Command: []string{"/bin/remora-init", "wait"}, SecurityContext: own.Containers[0].SecurityContext}},
	}}
}
