package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/placement"
)

// kind distinguishes the members of a volume that have different demands on their nodes.
type kind bool

const (
	asReplica kind = false
	asWitness kind = true
)

func kindOn(o *v1alpha1.VolumeObject, node string) kind { return node == o.Status.Witness }

// selectorFor returns the labels that the node of a member must have.
func (s *State) selectorFor(o *v1alpha1.VolumeObject, as kind) map[string]string {
	class := s.Classes[o.Spec.Class]
	if as == asWitness && len(class.WitnessNodeSelector) > 0 {
		return class.WitnessNodeSelector
	}
	return class.NodeSelector
}

// tagsFor returns the tags that the disk of a member must have.
func (s *State) tagsFor(o *v1alpha1.VolumeObject, as kind) []string {
	class := s.Classes[o.Spec.Class]
	if as == asWitness && len(class.WitnessNodeSelector) > 0 {
		return nil
	}
	return class.DiskTags
}

// unselected returns why the selectors of a volume's class exclude a node, or "" if they do not.
func (s *State) unselected(n Node, o *v1alpha1.VolumeObject, as kind) string {
	matches := func(selector map[string]string) bool {
		return labels.ValidatedSetSelector(selector).Matches(labels.Set(n.Object.Labels))
	}
	switch witnesses := s.Classes[o.Spec.Class].WitnessNodeSelector; {
	case n.Object == nil:
		return "not selected by the class"
	case !matches(s.selectorFor(o, as)):
		return fmt.Sprintf("not selected by the class %s (%s)", o.Spec.Class, labels.Set(s.selectorFor(o, as)))
	case as == asReplica && len(witnesses) > 0 && matches(witnesses):
		return "reserved for witnesses by the class"
	}
	return ""
}

// candidates are the nodes that suit a member of a volume if they have enough space.
type candidates struct {
	nodes  []string
	others map[string]int // the number of unsuitable nodes, by reason
	zones  []string       // of the nodes that suit the member, or will once they have recovered
}

// placer chooses nodes for replicas, and counts what the pass has already placed on them.
type placer struct {
	*pass
	load        map[string]int64    // bytes placed on each node
	slots       map[string][]string // the nodes of each set of siblings
	candidates  map[string]candidates
	unaccounted []*v1alpha1.VolumeObject // added to load and slots when a node is chosen
	replacing   bool                     // see chooseReplacement
}

// candidatesFor examines the nodes once per pass for all members with the same constraints.
func (p *placer) candidatesFor(o *v1alpha1.VolumeObject, as kind) candidates {
	constraints := o.Spec.Class
	if as == asWitness {
		constraints += "/witness"
	}
	if own := p.Nodes[o.Status.AssignedNode].Object; own != nil {
		for _, t := range own.Spec.Taints {
			constraints += " " + t.Key
		}
	}
	c, known := p.candidates[constraints]
	if known {
		return c
	}
	c.others = map[string]int{}
	for _, name := range p.index().nodes {
		n := p.Nodes[name]
		if why := p.unsuitable(name, o, as); why == "" {
			c.nodes = append(c.nodes, name)
		} else {
			c.others[why]++
		}
		lasting := func(t corev1.Taint) bool { return p.repels(t, o, as) && !isTransient(t) }
		if p.unselected(n, o, as) == "" && !n.evacuating() && !slices.ContainsFunc(n.Object.Spec.Taints, lasting) &&
			(n.Report == nil || n.lacksDisk(p.tagsFor(o, as)) == "") && n.zone() != "" && !slices.Contains(c.zones, n.zone()) {
			c.zones = append(c.zones, n.zone())
		}
	}
	p.candidates[constraints] = c
	return c
}

// repels reports whether a taint keeps a member away. Taints repel members as they repel pods, unless
// the pod's own node has the same taint or the class has a node selector.
func (s *State) repels(t corev1.Taint, o *v1alpha1.VolumeObject, as kind) bool {
	return t.Effect != corev1.TaintEffectPreferNoSchedule && len(s.selectorFor(o, as)) == 0 &&
		!s.Nodes[o.Status.AssignedNode].tainted(t.Key)
}

// isTransient reports whether a taint describes the state of a node, and not its purpose.
func isTransient(t corev1.Taint) bool {
	return strings.HasPrefix(t.Key, "node.kubernetes.io/") ||
		volume.NodeEvacuating(&corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{t}}})
}

// unsuitable returns why a node cannot take a new member of a volume of any size, or "" if it can.
func (p *placer) unsuitable(name string, o *v1alpha1.VolumeObject, as kind) string {
	return p.whyUnsuitable(p.Nodes[name], o, as, p.suspect[name])
}

// Unsuitable returns why a node cannot take a replica of a new volume of a class, or "" if it can.
func (s *State) Unsuitable(node, class string) string {
	return s.whyUnsuitable(s.Nodes[node], &v1alpha1.VolumeObject{Spec: v1alpha1.VolumeObjectSpec{Class: class}}, asReplica, false)
}

func (s *State) whyUnsuitable(n Node, o *v1alpha1.VolumeObject, as kind, suspect bool) string {
	switch why := s.unselected(n, o, as); {
	case why != "":
		return why
	case n.Cordoned() || n.evacuating():
		return "cordoned or evacuated"
	case slices.ContainsFunc(n.Object.Spec.Taints, func(t corev1.Taint) bool { return s.repels(t, o, as) }):
		return "tainted"
	case n.Report == nil || !n.Report.Keeper || suspect:
		return noKeeper
	}
	return n.lacksDisk(s.tagsFor(o, as))
}

const noKeeper = "without a responding keeper"

// siblings returns a key that is the same for the volumes that should be on the same nodes.
func siblings(o *v1alpha1.VolumeObject) string {
	if volume.ActivityOf(o).Fenced && !o.HadPod() { // any of them may be needed by one pod
		return o.Namespace + "/standby/"
	}
	if o.Spec.Claim != "" && o.Status.OwnerUID != "" {
		return o.Status.OwnerUID
	}
	return volume.Slot(o)
}

// choose returns up to n nodes for new members, excluding the nodes in have and not.
func (p *placer) choose(o *v1alpha1.VolumeObject, as kind, have []string, n int, not ...string) []string {
	open := p.candidatesFor(o, as).nodes
	if n <= 0 || !slices.ContainsFunc(open, func(name string) bool { return !slices.Contains(have, name) }) {
		return nil
	}
	for _, other := range p.unaccounted {
		p.account(other, nil)
	}
	p.unaccounted = nil
	slot := p.slots[siblings(o)]
	nodes := make([]placement.Node, 0, len(have)+len(open))
	for i, name := range slices.Concat(have, open) {
		if n := p.Nodes[name]; n.Object != nil && (i < len(have) || !slices.Contains(have, name) && p.lacksSpace(name, o, as) == "") {
			nodes = append(nodes, placement.Node{Name: name, Zone: n.zone(), Load: p.load[name],
				Sibling: slices.Contains(slot, name), Closed: slices.Contains(not, name),
				Departing: n.evacuating() || n.Cordoned() && p.poolIsCordoned(o)})
		}
	}
	return placement.Choose(nodes, have, n)
}

// otherNodes summarizes, for a user-facing message, why the nodes without a replica of the volume
// cannot take one.
func (p *placer) otherNodes(o *v1alpha1.VolumeObject, as kind) string {
	c, have := p.candidatesFor(o, as), volume.Nodes(new(o.Volume()))
	counts := maps.Clone(c.others)
	for _, name := range have {
		if p.Nodes[name].Object != nil {
			counts[p.unsuitable(name, o, as)]--
		}
	}
	for _, name := range c.nodes {
		if !slices.Contains(have, name) {
			counts[cmp.Or(p.lacksSpace(name, o, as), "eligible")]++
		}
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n <= 0 })
	var list []string
	for _, why := range slices.Sorted(maps.Keys(counts)) {
		list = append(list, fmt.Sprintf("%d %s", counts[why], why))
	}
	return "other nodes: " + cmp.Or(strings.Join(list, ", "), "none")
}
