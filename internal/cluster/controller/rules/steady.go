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
// with slow changes such as usage and classes.
const steadyPerPass = 500

// history is what the Decider remembers about one Volume.
type history struct {
	since    map[fact]time.Time // the facts of its last reconciliation
	steadyAt string             // the resource version at which it was healthy and needed nothing
	lastPass int                // the last pass whose State had the Volume
}

// findHealthy returns the volumes whose members are all in-sync voters on nodes without a problem.
func (p *pass) findHealthy() map[*v1alpha1.VolumeObject]bool {
	usable := make(map[string]*health.Node, len(p.Nodes))
	for name, n := range p.Nodes {
		if !p.suspect[name] && !n.evacuating() && n.diskFault() == "" && !n.hasSlowDisk() && !n.cordoned() {
			usable[name] = n.Report
		}
	}
	healthy := make(map[*v1alpha1.VolumeObject]bool, len(p.Volumes))
	for _, o := range p.Volumes {
		ok := o.Status.Phase == v1alpha1.VolumeReady && len(o.Status.Members) >= max(len(o.Status.Nodes), 1)
		for i := 0; ok && i < len(o.Status.Members); i++ {
			m := &o.Status.Members[i]
			if ok = m.Role == v1alpha1.RoleVoter && !m.Lost && usable[m.Node] != nil; ok {
				r := usable[m.Node].Replica(o.ID(), m.Replica)
				ok = r.State == status.InSync && !r.Full && r.Obstacles == nil
			}
		}
		healthy[o] = ok && len(p.Blockages(o)) == 0
	}
	return healthy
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
		steady := p.healthy[o] && h.steadyAt != "" && h.steadyAt == o.ResourceVersion && len(o.Status.Clients) == 0 &&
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
	if p.healthy[o] && len(p.actions) == actions && !p.isolated && len(o.Status.Avoid) == 0 {
		h.steadyAt = o.ResourceVersion
	}
}
