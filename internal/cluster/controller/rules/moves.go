package rules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

// Reasons of the events about moves that do not happen.
const (
	ReasonMoveRefused = "MoveRefused"
	ReasonMoveAborted = "MoveAborted"
)

// retryMoveAfter is how long rebalancing avoids a node to which a move was aborted.
const retryMoveAfter = 10 * time.Minute

// FormatMove returns the value of v1alpha1.AnnotationMove that requests a move.
func FormatMove(m v1alpha1.Move) string {
	return m.From + " " + strings.TrimSuffix(m.To+":"+m.Disk, ":")
}

// ParseMove is the inverse of FormatMove.
func ParseMove(text string) (m v1alpha1.Move, _ error) {
	m.From, m.To, _ = strings.Cut(text, " ")
	if m.To, m.Disk, _ = strings.Cut(m.To, ":"); m.From == "" || m.To == "" {
		return m, fmt.Errorf(`invalid move %q; allowed: "NODE NODE" or "NODE NODE:DISK"; fix: use kubectl remora move`, text)
	}
	return m, nil
}

// CheckMove returns why a move of a volume's replica would be refused, or nil.
func (s *State) CheckMove(o *v1alpha1.VolumeObject, m v1alpha1.Move) error {
	return s.passWithoutHistory(placement.Off).checkMove(o, m)
}

func (p *pass) checkMove(o *v1alpha1.VolumeObject, m v1alpha1.Move) error {
	nodes, as, to := volume.Nodes(new(o.Volume())), kindOn(o, m.From), p.Nodes[m.To]
	switch err := volume.ActivityOf(o).Admit(volume.ToMove).Err(); {
	case err != nil:
		return err
	case o.Status.Phase != v1alpha1.VolumeReady:
		return errors.New("the volume has no replicas yet; fix: start a pod on it")
	case !slices.Contains(nodes, m.From):
		return fmt.Errorf("node %q has no replica of the volume; allowed: %s", m.From, cmp.Or(strings.Join(nodes, ", "), "none yet"))
	case len(nodes) == 1:
		return fmt.Errorf("the replica on %s is the only one, and stays with its pod; fix: set spec.replicas of the Volume to 3", m.From)
	case p.HoldsReplica(o, m.From):
		return fmt.Errorf("pod %s uses the replica on %s; fix: move the pod, and its replica follows", o.Status.OwnerPod, m.From)
	case to.Object == nil:
		return fmt.Errorf("there is no node %q; fix: choose one from kubectl get nodes", m.To)
	case m.To == m.From && (m.Disk == "" || as == asWitness):
		return fmt.Errorf("node %s is both the source and the target; allowed: another node, or %[1]s:DISK unless it has the witness", m.To)
	case m.To != m.From && slices.Contains(nodes, m.To) && len(p.index().nodes) <= len(nodes):
		return fmt.Errorf("node %s already has a replica of the volume, like all other nodes; fix: add a node", m.To)
	case m.To != m.From && slices.Contains(nodes, m.To):
		return fmt.Errorf("node %s already has a replica of the volume; allowed: nodes other than %s", m.To, strings.Join(nodes, ", "))
	case m.To == m.From && !p.Settled(o):
		return fmt.Errorf("the volume's replicas are not all in sync; fix: wait, and see kubectl remora status -n %s", o.Namespace)
	case len(o.Status.Members) > len(nodes) || !p.Majority(o) ||
		slices.ContainsFunc(without(nodes, m.From), func(node string) bool { return !p.inSync(o, memberOn(new(o.Volume()), node)) }):
		return fmt.Errorf("the volume's other replicas are not all in sync; fix: wait, and see kubectl remora status -n %s", o.Namespace)
	}
	why := p.placer.unsuitable(m.To, o, as)
	if why == "" && m.To != m.From {
		why = p.placer.lacksSpace(m.To, o, as)
	}
	switch worse := p.crowdingChange(o, m.From, to.zone()) > 0; {
	case to.Down():
		return fmt.Errorf("node %s is not ready; fix: bring it back, or choose another node", m.To)
	case to.Cordoned():
		return fmt.Errorf("node %s is cordoned; fix: kubectl uncordon %[1]s, or choose another node", m.To)
	case why != "":
		return fmt.Errorf("the replica cannot move to a node that is %s, as %s is; fix: choose another node", why, m.To)
	case worse && to.zone() == "":
		return fmt.Errorf("node %s has no label topology.kubernetes.io/zone, so it may share a zone with another replica; "+
			"fix: label it, or choose a node in zone %s", m.To, p.Nodes[m.From].zone())
	case worse:
		return fmt.Errorf("zone %s of node %s already has a replica, so the move would reduce the zone spread; fix: choose "+
			"a node in a zone without one, or move the replica that is in zone %[1]s", to.zone(), m.To)
	}
	return p.checkDisk(o, m)
}

func (p *pass) checkDisk(o *v1alpha1.VolumeObject, m v1alpha1.Move) error {
	paths, report := p.placer.targetDisks(o, m), p.Nodes[m.To].Report
	if m.Disk == "" || slices.Contains(paths, m.Disk) {
		return nil
	}
	why := "is faulty, or lacks the class's tags or enough space"
	if !slices.ContainsFunc(report.Disks, func(d health.Disk) bool { return d.Path == m.Disk }) {
		why = "is not one of its disks"
	} else if m.To == m.From && report.DiskOf(memberOn(new(o.Volume()), m.From).Disk).Path == m.Disk {
		why = "already has the replica"
	}
	return fmt.Errorf("%q on node %s %s; allowed: %s", m.Disk, m.To, why,
		cmp.Or(strings.Join(paths, ", "), "none; fix: add a disk (docs/operate/disks.md), or choose another node"))
}

// targetDisks returns the paths of the disks of m.To that can take the member on m.From, the emptiest
// first. m.To must have a report.
func (p *placer) targetDisks(o *v1alpha1.VolumeObject, m v1alpha1.Move) (paths []string) {
	as, own := kindOn(o, m.From), health.DiskID(memberOn(new(o.Volume()), m.From).Disk)
	disks := p.Nodes[m.To].UsableDisks(p.tagsFor(o, as))
	slices.SortStableFunc(disks, func(a, b health.Disk) int { return cmp.Compare(b.Free, a.Free) })
	for _, d := range disks {
		if lacksSpaceOn(d, p.content(o, as), reservation(o, as)) == "" && (m.To != m.From || d.ID != own) {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// requestedMove starts or refuses the move that v1alpha1.AnnotationMove requests.
func (p *pass) requestedMove(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	text, given := o.Annotations[v1alpha1.AnnotationMove]
	if !given {
		return Event{}
	}
	m, err := ParseMove(text)
	if err == nil {
		err = p.checkMove(o, m)
	}
	if err == nil && p.rebuilds[m.To] > 0 { // leave the node's other slot to repairs
		return Event{}
	}
	if delete(o.Annotations, v1alpha1.AnnotationMove); err != nil {
		return warning(ReasonMoveRefused, "%v", err)
	}
	return p.startMove(o, v, m, "is moved on request")
}

func (p *pass) startMove(o *v1alpha1.VolumeObject, v *v1alpha1.Volume, m v1alpha1.Move, why string) Event {
	if o.Status.Move = m; m.To == m.From {
		volume.ChangeDisk(v, m.From)
		return normal("CopyExchanged", "the replica on %s %s; rebuilding a replacement on the disk %s of that node", m.From, why, m.Disk)
	}
	volume.Replace(v, m.From, m.To, false)
	return normal("CopyExchanged", "the replica on %s %s; rebuilding a replacement on node %s", m.From, why, m.To)
}

// followMove forgets a move that has ended. It aborts a move whose target fails, which only has to
// keep the old replica.
func (p *pass) followMove(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	m := o.Status.Move
	if m.To != "" && m.To == m.From {
		return p.followDiskChange(o, v)
	}
	old, next := memberOn(v, m.From), memberOn(v, m.To)
	if old.Role != v1alpha1.RoleLeaving || slices.Contains(v.Nodes, m.From) || !slices.Contains(v.Nodes, m.To) {
		if o.Status.Move = (v1alpha1.Move{}); m.From != "" && m.From == v.OwnerNode && old.Role == v1alpha1.RoleVoter && p.localOwner(o) != nil {
			return warning(ReasonMoveAborted, "pod %s has started on node %s, so the replica stays there; fix: move the pod, and "+
				"its replica follows", v.OwnerPod, m.From)
		}
		return Event{}
	}
	why, _ := p.problem(o, m.To)
	if why == "" || why == drainedText || why == cordonedText || next.Votes() || m.To == v.OwnerNode || !p.inSync(o, old) ||
		!p.lasted(abortAfter(p.Replica(o, next)), fact{"move fails", string(o.UID), m}) {
		return Event{}
	}
	volume.Replace(v, m.To, m.From, false)
	o.Status.Move, p.aborted[m.To] = v1alpha1.Move{}, p.Now
	return warning(ReasonMoveAborted, "the new replica on %s %s, so the replica stays on %s", m.To, why, m.From)
}

// followDiskChange is followMove for a move within a node.
func (p *pass) followDiskChange(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	m := o.Status.Move
	old, next := volume.DiskChange(v, m.From)
	if old == nil || !slices.Contains(v.Nodes, m.From) {
		o.Status.Move = v1alpha1.Move{}
		return Event{}
	}
	why, report := "was not created", health.Replica{} // for example, by an older keeper
	if next != nil {
		if why, report = p.failing(o, *next), p.Replica(o, *next); why == "" && !working(report) {
			why = "is unavailable"
		}
	}
	if why == "" || next != nil && next.Votes() || !p.inSync(o, *old) || !p.lasted(abortAfter(report), fact{"move fails", string(o.UID), m}) {
		return Event{}
	}
	volume.KeepDisk(v, m.From)
	o.Status.Move, p.aborted[m.To] = v1alpha1.Move{}, p.Now
	return warning(ReasonMoveAborted, "the new replica on the disk %s of %s %s, so the replica stays on its disk", m.Disk, m.To, why)
}

// abortAfter returns how long the new replica of a move may have a problem. It is shorter than
// goneAfter, after which the replica would be replaced instead.
func abortAfter(r health.Replica) time.Duration {
	if r.Full {
		return 0
	}
	return goneAfter * 3 / 4
}
