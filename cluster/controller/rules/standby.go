package rules

import (
	"cmp"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// placeStandby chooses the node whose keeper has the local copy of a standby, or creates its first replica.
// The copy is only a cache of the bucket, so another node can start over.
func (p *pass) placeStandby(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	task, node, wait := &o.Status.Standby.Keeper, p.Nodes[v.AssignedNode], p.ReplaceAfter
	if task.Promote {
		wait = joinTimeout
	}
	usable := node.Report != nil && node.Report.Keeper && !node.cordoned()
	if node.Object != nil && !node.evacuating() && (usable || !p.lasted(wait, fact{"standby", string(o.UID), v.AssignedNode})) {
		return Event{}
	}
	var event Event
	next := ""
	if task.Warm || task.Promote {
		if next = cmp.Or(p.choose(o, asReplica, nil, 1, v.AssignedNode)...); next == "" {
			return warning("TooFewNodes", "no node can store the standby (%s); add a node or a disk", p.otherNodes(o, asReplica))
		}
		event = normal("StandbyPlaced", "node %s downloads the volume", next)
	}
	v.AssignedNode, v.Standby.Report, task.SeedReplica, task.SeedDisk = next, v1alpha1.StandbyReport{}, "", ""
	return event
}
