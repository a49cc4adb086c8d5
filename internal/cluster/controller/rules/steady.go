package rules

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// Most volumes of a large cluster need nothing, and a failover must not wait while all of them are
// reconciled. A pass therefore only checks that a volume is still healthy if its last reconciliation
// changed nothing. It reconciles steadyPerPass such volumes anyway, in rotation, which keeps up
// with slow changes such as usage and classes. The same goes for a volume that only waits for a way off
// its cordoned nodes, because all nodes can be cordoned at once.
const steadyPerPass = 500

// history is what the Decider remembers about one Volume.
type history struct {
	since    map[fact]time.Time // the facts of its last reconciliation
	steadyAt string             // the resource version at which it was healthy and needed nothing
	cordons  int                // its entry in pass.cordons at that time
	lastPass int                // the last pass whose State had the Volume
}

// findHealthy returns the volumes whose members are all in-sync voters on nodes without a problem.
// For those that would be healthy but for cordons, it returns the number of cordoned nodes.
func (p *pass) findHealthy() (healthy map[*v1alpha1.VolumeObject]bool, cordons map[*v1alpha1.VolumeObject]int) {
	usable, cordoned := make(map[string]*health.Node, len(p.Nodes)), map[string]int{}
	for name, n := range p.Nodes {
		if !p.suspect[name] && !n.evacuating() && n.diskFault() == "" && !n.hasSlowDisk() {
			usable[name] = n.Report
		}
		if n.Cordoned() {
			cordoned[name] = 1
		}
	}
	healthy, cordons = make(map[*v1alpha1.VolumeObject]bool, len(p.Volumes)), map[*v1alpha1.VolumeObject]int{}
	for _, o := range p.Volumes {
		count := 0
		ok := o.Status.Phase == v1alpha1.VolumeReady && len(o.Status.Members) >= max(len(o.Status.Nodes), 1)
		for i := 0; ok && i < len(o.Status.Members); i++ {
			m := &o.Status.Members[i]
			if ok = m.Role == v1alpha1.RoleVoter && !m.Lost && usable[m.Node] != nil; ok {
				r := usable[m.Node].Replica(o.ID(), m.Replica)
				ok = r.State == status.InSync && !r.Full && r.Obstacles == nil
				count += cordoned[m.Node]
			}
		}
		ok = ok && len(p.Blockages(o)) == 0
		if healthy[o] = ok && count == 0; ok && count > 0 {
			cordons[o] = count
		}
	}
	return healthy, cordons
}

func (p *pass) allHealthy(volumes []*v1alpha1.VolumeObject) bool {
	return !slices.ContainsFunc(volumes, func(o *v1alpha1.VolumeObject) bool { return !p.healthy[o] })
}

// inRotation reports whether this pass examines the ith item of a list, although nothing suggests that
// the item has changed.
func (p *pass) inRotation(i int) bool { return (i+p.passes)%(len(p.Volumes)/steadyPerPass+1) == 0 }

// splitSteady returns the volumes that this pass reconciles, and those that it skips.
func (p *pass) splitSteady() (due, skipped []*v1alpha1.VolumeObject) {
	p.passes++
	for i, o := range p.Volumes {
		h := p.histories[o.UID]
		if h == nil {
			h = &history{}
			p.histories[o.UID] = h
		}
		h.lastPass = p.passes
		_, lookedUp := p.Orphans[o.UID] // known for this pass only
		steady := (p.healthy[o] || h.cordons > 0) && h.cordons == p.cordons[o] &&
			h.steadyAt != "" && h.steadyAt == o.ResourceVersion && len(o.Status.Clients) == 0 &&
			o.Annotations[v1alpha1.AnnotationVerify] == ""
		if steady && !lookedUp && !p.grants.awaited(o) && !p.inRotation(i) && !slices.Contains(p.move.Volumes, o) {
			skipped = append(skipped, o)
		} else {
			due = append(due, o)
		}
	}
	maps.DeleteFunc(p.histories, func(_ types.UID, h *history) bool { return h.lastPass != p.passes })
	return due, skipped
}

// reconcileWithHistory reconciles a volume with its own facts, which outlast the passes that skip it.
func (p *pass) reconcileWithHistory(o *v1alpha1.VolumeObject) {
	h, since, seen, actions := p.histories[o.UID], p.since, p.seen, len(p.actions)
	p.since, p.seen = h.since, map[fact]time.Time{}
	p.reconcileVolume(o)
	h.since, h.steadyAt = p.seen, ""
	p.since, p.seen = since, seen
	waits := p.cordons[o] > 0 && !p.inNodePool(o) // a spare is deleted unless every pass requests it
	if (p.healthy[o] || waits) && len(p.actions) == actions && !p.isolated && len(o.Status.Avoid) == 0 {
		h.steadyAt, h.cordons = o.ResourceVersion, p.cordons[o]
	}
}
