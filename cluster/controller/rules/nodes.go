package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

// longestSilence is for how long the second witness must have heard nothing, unless LostAfter is short.
const minSilence = 10 * time.Second

// judgeNodes finds the nodes that are lost: their Lease stands still, and no keeper hears them. One is
// suspect when most of that time is over, so that the next pod knows to avoid it.
func (p *pass) classifyNodes() {
	p.suspect, p.lost = map[string]bool{}, map[string]bool{}
	silence := map[string]time.Duration{}
	stale, doubtful := 0, 0
	for name, n := range p.Nodes {
		if p.leaseStale(name, p.LostAfter) {
			stale++
		}
		if p.leaseStale(name, p.LostAfter*6/10) { // those that fell silent together renewed at different moments
			doubtful++
		}
		if n.Report == nil {
			continue
		}
		for other, silent := range n.Report.Silent {
			if least, seen := silence[other]; !seen || silent < least {
				silence[other] = silent
			}
		}
	}
	p.forgetContacts()
	if p.suspended = stale > 0 && 3*doubtful > len(p.Nodes); p.suspended {
		if p.Self != nil {
			p.do(Notify, p.Self, warning("FailoverSuspended", "more than a third of the nodes appear lost, which suggests "+
				"a network or control plane failure, so no pods are failed over and no replicas are replaced. "+
				"For each node that is permanently gone: kubectl delete node NAME"))
		}
		return
	}
	for name, silent := range silence {
		if silent >= min(minSilence, p.LostAfter/2) {
			p.lost[name] = p.leaseStale(name, p.LostAfter)
			// Followers do not talk to each other, so a node that is well may be silent.
			p.suspect[name] = p.lost[name] || p.Nodes[name].Report == nil && p.leaseStale(name, p.LostAfter*6/10)
		}
	}
}

// leaseStill is the first witness.
func (p *pass) leaseStale(name string, d time.Duration) bool {
	n := p.Nodes[name]
	return n.Object == nil || n.tainted(corev1.TaintNodeOutOfService) ||
		p.lasted(d, fact{"lease", name, n.Renewed.UnixMicro()})
}

// forgetContacts ends the trust in nodes that have left the cluster. One that comes back writes its entry
// again.
func (p *pass) forgetContacts() {
	for _, m := range p.Contacts {
		node := health.ParseContact(m.Name, nil).Node
		if p.Nodes[node].Object == nil && p.lasted(p.ReplaceAfter, fact{what: "gone", of: node}) {
			p.do(Delete, m, Event{})
		}
	}
}

// leastRoom is what a new replica needs beside its content.
const minFreeSpace = 256 << 20

// closed tells why a node takes no new copy of a volume; "" if it does.
func (p *pass) ineligible(name string, o *v1alpha1.VolumeObject) string {
	n, selector := p.Nodes[name], p.Classes[o.Spec.Class].NodeSelector
	// Taints keep copies away as they do pods: unless the pod's own node has them, or the class names the
	// nodes.
	repels := func(t corev1.Taint) bool {
		return t.Effect != corev1.TaintEffectPreferNoSchedule && len(selector) == 0 &&
			!p.Nodes[o.Status.AssignedNode].tainted(t.Key)
	}
	switch {
	case n.Object == nil || !labels.SelectorFromValidatedSet(selector).Matches(labels.Set(n.Object.Labels)):
		return "not selected by the class"
	case n.cordoned() || n.tainted(v1alpha1.TaintEvacuate):
		return "cordoned or evacuated"
	case slices.ContainsFunc(n.Object.Spec.Taints, repels):
		return "tainted"
	case n.Report == nil || !n.Report.Keeper || p.suspect[name]:
		return noKeeper
	case n.diskFault() != "":
		return "with a disk that is " + n.diskFault().Describe()
	case n.Report.Free < minFreeSpace+o.Spec.Size/100*usedPercent(o):
		return "without enough free space"
	}
	return ""
}

// diskFault returns the fault that the node's plugin reports of its data disk, if any.
func (n Node) diskFault() health.DiskFault {
	if n.Report == nil {
		return ""
	}
	return n.Report.Disk
}

const noKeeper = "without a responding keeper"

// choose returns up to n nodes beside some.
func (p *pass) choose(o *v1alpha1.VolumeObject, have []string, n int, not ...string) []string {
	var nodes []placement.Node
	for _, name := range slices.Sorted(maps.Keys(p.Nodes)) {
		nodes = append(nodes, placement.Node{
			Name: name, Zone: p.Nodes[name].Object.Labels[corev1.LabelTopologyZone], Load: p.load[name],
			Sibling: slices.Contains(p.slots[volume.Slot(o)], name),
			Closed:  slices.Contains(not, name) || p.ineligible(name, o) != ""})
	}
	return placement.Choose(nodes, have, n)
}

// otherNodes says for people why the nodes beside a volume's take no copy of it.
func (p *pass) otherNodes(o *v1alpha1.VolumeObject) string {
	counts, have := map[string]int{}, volume.Nodes(new(o.Volume()))
	for name := range p.Nodes {
		if !slices.Contains(have, name) {
			counts[cmp.Or(p.ineligible(name, o), "eligible")]++
		}
	}
	var list []string
	for _, why := range slices.Sorted(maps.Keys(counts)) {
		list = append(list, fmt.Sprintf("%d %s", counts[why], why))
	}
	return "other nodes: " + cmp.Or(strings.Join(list, ", "), "none")
}
