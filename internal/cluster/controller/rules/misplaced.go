package rules

import (
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/placement"
)

// Reasons of the condition Placement.
const (
	ReasonPlaced        = "Placed"
	ReasonZoneShared    = "ZoneShared"
	ReasonZoneUnknown   = "ZoneUnknown"
	ReasonNotSelected   = "NodeNotSelected"
	ReasonNotTagged     = "DiskNotTagged"
	ReasonOvercommitted = "DiskOvercommitted"
	ReasonPoolCordoned  = "NodesCordoned"
)

// misplacement is a rule of the first placement that a member breaks.
type misplacement struct {
	node, reason string
	why          string // completes "the replica on NODE"
}

// aboutZones reports whether only a move that improves the zone spread corrects the misplacement.
func (m misplacement) aboutZones() bool {
	return m.reason == ReasonZoneShared || m.reason == ReasonZoneUnknown
}

// misplacements returns at most one broken rule for each member of a volume. Those of the node of its
// pod come last.
func (p *placer) misplacements(o *v1alpha1.VolumeObject) (all []misplacement) {
	if len(o.Status.Nodes) < 2 {
		return nil
	}
	var ofOwner []misplacement
	for _, node := range o.Status.Nodes {
		switch reason, why := p.brokenRule(o, node); {
		case reason == "":
		case node == o.Status.OwnerNode:
			ofOwner = []misplacement{{node, reason, why}}
		default:
			all = append(all, misplacement{node, reason, why})
		}
	}
	return append(all, ofOwner...)
}

func (p *placer) brokenRule(o *v1alpha1.VolumeObject, node string) (reason, why string) {
	n, as := p.Nodes[node], kindOn(o, node)
	if n.Object == nil {
		return "", "" // the condition Copies reports it
	}
	if why := p.unselected(n, o, as); why != "" && (node != o.Status.OwnerNode || o.KeeperOwned()) {
		return ReasonNotSelected, "is on a node that is " + why
	}
	for _, zone := range p.candidatesFor(o, as).zones {
		switch {
		case p.crowdingChange(o, node, zone) >= 0:
		case n.zone() == "":
			return ReasonZoneUnknown, "is on a node without the label topology.kubernetes.io/zone, so it may share a zone with another"
		default:
			return ReasonZoneShared, fmt.Sprintf("shares zone %s with another, although zone %s has fewer", n.zone(), zone)
		}
	}
	m := memberOn(new(o.Volume()), node)
	if n.Report == nil || m.Replica == "" {
		return "", ""
	}
	switch disk, tags := n.Report.DiskOf(m.Disk), p.tagsFor(o, as); {
	case disk.Path != "" && !disk.HasTags(tags):
		return ReasonNotTagged, fmt.Sprintf("is on the disk %s, which lacks the tags %v", disk.Path, tags)
	case as == asReplica && disk.Overcommitted():
		return ReasonOvercommitted, fmt.Sprintf("is on the disk %s, which exceeds the overcommit ratio", disk.Path)
	}
	return "", ""
}

// crowdingChange returns how placement.Crowding of a volume changes if a node's member moves to a zone.
func (s *State) crowdingChange(o *v1alpha1.VolumeObject, from, zone string) int {
	var before, after [8]string
	n := min(len(o.Status.Nodes), len(before))
	for i, node := range o.Status.Nodes[:n] {
		if before[i], after[i] = s.Nodes[node].zone(), zone; node != from {
			after[i] = before[i]
		}
	}
	return placement.Crowding(after[:n]) - placement.Crowding(before[:n])
}

// placementCondition returns the condition Placement, and whether it has held for long enough to be
// reported. Most misplacements are corrected sooner.
func (p *summarizer) placementCondition(o *v1alpha1.VolumeObject) (_ metav1.Condition, settled bool) {
	const kind = v1alpha1.ConditionPlacement
	all := p.placer.misplacements(o)
	cordoned := slices.DeleteFunc(slices.Clone(o.Status.Nodes), func(node string) bool { return !p.Nodes[node].Cordoned() })
	var c metav1.Condition
	switch {
	case len(cordoned) > 1 && p.poolIsCordoned(o):
		c = fails(kind, ReasonPoolCordoned, "the replicas on the cordoned nodes %s are lost if those are deleted, and are "+
			"waiting for other nodes (%s)", strings.Join(cordoned, ", "), p.placer.otherNodes(o, asReplica))
	case len(all) > 0:
		c = fails(kind, all[0].reason, "the replica on %s %s; %s", all[0].node, all[0].why, p.placer.prospect(o, all[0]))
	default:
		return holds(kind, ReasonPlaced), true
	}
	return c, p.lasted(degradedGrace, fact{"misplaced", string(o.UID), c.Reason})
}

// prospect tells whether a misplacement will be corrected.
func (p *placer) prospect(o *v1alpha1.VolumeObject, m misplacement) string {
	switch {
	case p.HoldsReplica(o, m.node):
		return "it cannot move while pod " + o.Status.OwnerPod + " runs there"
	case !p.Rebalance.Moves():
		return "it stays there because rebalancing is off"
	case !p.aborted[p.correction(o, m, nil).To].IsZero():
		return fmt.Sprintf("it moves when rebalancing retries node %s, %v after a move there was aborted, or %v after "+
			"its link or disk failed", p.correction(o, m, nil).To, retryMoveAfter, obstructedFor)
	case p.correction(o, m, nil).To != "":
		return "it moves once the volume is in sync, and its nodes have no other rebuild"
	}
	return "no node that would be better can take it (" + p.otherNodes(o, kindOn(o, m.node)) + ")"
}

// correction returns the move that corrects a misplacement. Its To is empty if there is none. It excludes
// the nodes in not, and prefers another disk of the same node.
func (p *placer) correction(o *v1alpha1.VolumeObject, m misplacement, not map[string]bool) v1alpha1.Move {
	as, excluded := kindOn(o, m.node), []string{m.node}
	open, move := p.candidatesFor(o, as).nodes, v1alpha1.Move{From: m.node, To: m.node}
	if (m.reason == ReasonNotTagged || m.reason == ReasonOvercommitted) && as == asReplica && !not[m.node] && slices.Contains(open, m.node) {
		if paths := p.targetDisks(o, move); len(paths) > 0 {
			move.Disk = paths[0]
			return move
		}
	}
	for _, to := range open {
		change := p.crowdingChange(o, m.node, p.Nodes[to].zone())
		if not[to] || change > 0 || change == 0 && m.aboutZones() {
			excluded = append(excluded, to)
		}
	}
	if len(excluded) > len(open) {
		return v1alpha1.Move{}
	}
	move.To = strings.Join(p.choose(o, as, without(o.Status.Nodes, m.node), 1, excluded...), "")
	return move
}
