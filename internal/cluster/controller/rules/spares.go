package rules

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Autoscalers add nodes only for pods. If no node can take a replica, the controller therefore creates a
// spare: a guard that the scheduler must place on a node without another guard. One spare serves all
// volumes of a class that leave the same node. It is deleted soon after no replica waits any more.
const (
	labelSpare    = v1alpha1.Group + "/spare"
	labelNodePool = "karpenter.sh/nodepool"
	// keepSpareFor lets the new node get its own guard, and outlasts the rotation of steady volumes.
	keepSpareFor = time.Minute
)

// requestReplacement asks for a node to which the member on another node can move.
func (p *guardRules) requestReplacement(o *v1alpha1.VolumeObject, node string) {
	if p.Nodes[node].Removing() || p.inNodePool(o) {
		p.requestNode(o, kindOn(o, node), node, without(o.Status.Nodes, node))
	}
}

// requestGrowth asks for the nodes that a lineup lacks.
func (p *guardRules) requestGrowth(o *v1alpha1.VolumeObject, l lineup) {
	if !p.inNodePool(o) {
		return
	}
	// The spares of the nodes that have arrived stay, so that those nodes are not removed again.
	as, lacking := l.lacking(o)
	for i, needed := 1, o.Spec.Replicas-1; lacking > 0 && i <= needed; i++ {
		name := p.requestNode(o, asReplica, fmt.Sprint(i), []string{o.Status.OwnerNode})
		// The node of a new volume has no guard yet, so the scheduler may put a spare there.
		if slices.ContainsFunc(p.index().spares, func(spare *corev1.Pod) bool {
			return spare.Name == name && spare.Spec.NodeName == o.Status.OwnerNode
		}) {
			needed = o.Spec.Replicas
		}
	}
	if as == asWitness {
		p.requestNode(o, asWitness, "", l.nodes())
	}
}

// inNodePool reports whether Karpenter manages one of a volume's nodes.
func (s *State) inNodePool(o *v1alpha1.VolumeObject) bool {
	return slices.ContainsFunc(append([]string{o.Status.OwnerNode}, o.Status.Nodes...), func(node string) bool {
		return s.Nodes[node].Object != nil && s.Nodes[node].Object.Labels[labelNodePool] != ""
	})
}

// requestNode records that a spare is needed, preferably in another zone than the given nodes. purpose
// distinguishes the spares of a class. It returns the spare's name.
func (p *guardRules) requestNode(o *v1alpha1.VolumeObject, as kind, purpose string, others []string) (name string) {
	name = fmt.Sprintf("%s-spare-%.5x", Guard, sha256.Sum256(fmt.Append(nil, o.Spec.Class, "/", as, "/", purpose)))
	if !p.RequestNodes || p.Self == nil || p.Budgets[Guard] == nil || p.spares[name] != nil {
		return name
	}
	spare := p.newIdlePod(name, p.Budgets[Guard])
	spare.Labels[labelSpare], spare.Spec.NodeSelector = "true", maps.Clone(p.selectorFor(o, as))
	spare.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname,
			LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{labelName: Guard}}}}}}
	var zones []string
	for _, node := range others {
		if zone := p.Nodes[node].zone(); zone != "" {
			zones = append(zones, zone)
		}
	}
	if len(zones) > 0 {
		spreadSpare(&spare.Spec, zones)
	}
	for _, node := range append([]string{o.Status.AssignedNode}, o.Status.Nodes...) {
		if n := p.Nodes[node].Object; n != nil {
			for _, t := range n.Spec.Taints {
				toleration := corev1.Toleration{Key: t.Key, Operator: corev1.TolerationOpExists}
				if !isTransient(t) && !p.repels(t, o, as) && !slices.Contains(spare.Spec.Tolerations, toleration) {
					spare.Spec.Tolerations = append(spare.Spec.Tolerations, toleration)
				}
			}
		}
	}
	p.spares[name] = spare
	return name
}

// spreadSpare makes a spare prefer a zone that is not listed, and has no other spare.
func spreadSpare(spec *corev1.PodSpec, zones []string) {
	spec.Affinity.NodeAffinity = &corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 100,
			Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{
				{Key: corev1.LabelTopologyZone, Operator: corev1.NodeSelectorOpNotIn, Values: zones}}}}}}
	spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{MaxSkew: 1, TopologyKey: corev1.LabelTopologyZone,
		WhenUnsatisfiable: corev1.ScheduleAnyway, NodeAffinityPolicy: new(corev1.NodeInclusionPolicyHonor),
		LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{labelSpare: "true"}}}}
}

// maintainSpares creates the spares that this pass has requested, and deletes the others.
func (p *guardRules) maintainSpares() {
	for _, spare := range p.index().spares {
		n, needed := p.Nodes[spare.Spec.NodeName], p.spares[spare.Name] != nil
		delete(p.spares, spare.Name)
		// The webhook refuses to evict a spare, like any guard that has not been released.
		if spare.DeletionTimestamp == nil && (n.Cordoned() || n.evacuating() || spare.Status.Phase == corev1.PodFailed ||
			!needed && p.lasted(keepSpareFor, fact{what: "spare", of: string(spare.UID)})) {
			p.do(Delete, spare, Event{})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.spares)) {
		p.do(Create, p.spares[name], normal("NodeRequested", "this pod asks the autoscaler for a node, because no node can "+
			"take a replica; for details: kubectl remora doctor"))
	}
}
