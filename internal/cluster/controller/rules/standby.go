package rules

import (
	"cmp"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// placeStandby chooses the node whose keeper has the local copy of a standby, or creates its first replica.
// The copy is only a cache of the bucket, so another node can start over.
func (p *pass) placeStandby(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	task, _ := volume.TaskOf(v, "")
	worker := volume.Worker(v)
	node, wait := p.Nodes[worker], p.ReplaceAfter
	if task.Kind == volume.PromoteCopy {
		wait = joinTimeout
	}
	usable := node.Report != nil && node.Report.Keeper && !node.Cordoned()
	if node.Object != nil && !node.evacuating() && (usable || !p.lasted(wait, fact{"standby", string(o.UID), worker})) {
		return Event{}
	}
	var event Event
	next := ""
	if task.Warm || task.Kind == volume.PromoteCopy {
		if next = cmp.Or(p.placer.choose(o, asReplica, nil, 1, worker)...); next == "" {
			return warning("TooFewNodes", "no node can store the standby (%s); add a node or a disk", p.placer.otherNodes(o, asReplica))
		}
		event = normal("StandbyPlaced", "node %s downloads the volume", next)
	}
	volume.ReplaceWorker(o, v, next)
	return event
}
