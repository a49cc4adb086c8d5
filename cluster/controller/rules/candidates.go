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

// candidates are the nodes that suit a volume if they have enough space.
type candidates struct {
	nodes  []string
	others map[string]int // the number of unsuitable nodes, by reason
}

// candidatesFor examines the nodes once per pass for all volumes with the same constraints.
func (p *pass) candidatesFor(o *v1alpha1.VolumeObject) candidates {
	constraints := o.Spec.Class
	if own := p.Nodes[o.Status.AssignedNode].Object; own != nil {
		for _, t := range own.Spec.Taints {
			constraints += " " + t.Key
		}
	}
	c, known := p.candidates[constraints]
	if !known {
		c.others = map[string]int{}
		for _, name := range p.index().nodes {
			if why := p.unsuitable(name, o); why == "" {
				c.nodes = append(c.nodes, name)
			} else {
				c.others[why]++
			}
		}
		p.candidates[constraints] = c
	}
	return c
}

// unsuitable returns why a node cannot take a new replica of a volume of any size, or "" if it can.
func (p *pass) unsuitable(name string, o *v1alpha1.VolumeObject) string {
	n, selector := p.Nodes[name], p.Classes[o.Spec.Class].NodeSelector
	// Taints repel replicas as they repel pods, unless the pod's own node has the same taint or the
	// class has a node selector.
	repels := func(t corev1.Taint) bool {
		return t.Effect != corev1.TaintEffectPreferNoSchedule && len(selector) == 0 &&
			!p.Nodes[o.Status.AssignedNode].tainted(t.Key)
	}
	switch {
	case n.Object == nil || !labels.SelectorFromValidatedSet(selector).Matches(labels.Set(n.Object.Labels)):
		return "not selected by the class"
	case n.cordoned() || n.evacuating():
		return "cordoned or evacuated"
	case slices.ContainsFunc(n.Object.Spec.Taints, repels):
		return "tainted"
	case n.Report == nil || !n.Report.Keeper || p.suspect[name]:
		return noKeeper
	}
	return n.lacksDisk(p.Classes[o.Spec.Class].DiskTags)
}

const noKeeper = "without a responding keeper"

// siblings returns a key that is the same for the volumes that should be on the same nodes.
func siblings(o *v1alpha1.VolumeObject) string {
	if o.Spec.Claim != "" && o.Status.OwnerUID != "" {
		return o.Status.OwnerUID
	}
	return volume.Slot(o)
}

// choose returns up to n nodes for new replicas, excluding the nodes in have and not.
func (p *pass) choose(o *v1alpha1.VolumeObject, have []string, n int, not ...string) []string {
	open := p.candidatesFor(o).nodes
	if len(open) == 0 {
		return nil
	}
	for _, other := range p.unaccounted {
		p.account(other, nil)
	}
	p.unaccounted = nil
	slot := p.slots[siblings(o)]
	nodes := make([]placement.Node, 0, len(have)+len(open))
	for i, name := range slices.Concat(have, open) {
		if n := p.Nodes[name]; n.Object != nil && (i < len(have) || !slices.Contains(have, name) && p.lacksSpace(name, o) == "") {
			nodes = append(nodes, placement.Node{Name: name, Zone: n.Object.Labels[corev1.LabelTopologyZone], Load: p.load[name],
				Sibling: slices.Contains(slot, name), Closed: slices.Contains(not, name)})
		}
	}
	return placement.Choose(nodes, have, n)
}

// otherNodes summarizes, for a user-facing message, why the nodes without a replica of the volume
// cannot take one.
func (p *pass) otherNodes(o *v1alpha1.VolumeObject) string {
	c, have := p.candidatesFor(o), volume.Nodes(new(o.Volume()))
	counts := maps.Clone(c.others)
	for _, name := range have {
		if p.Nodes[name].Object != nil {
			counts[p.unsuitable(name, o)]--
		}
	}
	for _, name := range c.nodes {
		if !slices.Contains(have, name) {
			counts[cmp.Or(p.lacksSpace(name, o), "eligible")]++
		}
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n <= 0 })
	var list []string
	for _, why := range slices.Sorted(maps.Keys(counts)) {
		list = append(list, fmt.Sprintf("%d %s", counts[why], why))
	}
	return "other nodes: " + cmp.Or(strings.Join(list, ", "), "none")
}
