package simulation

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// state is a position in a volume's log.
type state struct {
	version version
	epoch   uint64
}

// group stands in for a volume's Raft log, which has its own simulation. Unlike the Volume object,
// the controller cannot change it.
type group struct {
	state     // committed
	voters    []v1alpha1.Member
	confIndex uint64
	changedAt time.Time // when the voters last changed
	keeper    *node     // whose keeper last took ownership; may be nil
	hold      writeHold
	// These are the IDs of the unfinished and of the last completed revert, and the last safety snapshot.
	reverting, reverted, safety string
}

// replica is a replica on a node's disk.
type replica struct {
	id string
	state
	filled       bool // it is not being rebuilt from other replicas
	onSecondDisk bool

	// origin is the snapshot that the replica was lazily restored from. The replica reads it until
	// downloaded is set, which happens after downloadAt, and drops its pin after leaveAt.
	origin              *snapshotRef
	pin                 string // ID of its pin on origin
	downloaded          bool
	downloadAt, leaveAt time.Time

	// cold is the snapshot that the replica pins. It must contain evicted.
	cold    *snapshotRef
	evicted version

	repinAt time.Time // when the replica notices that a repair has dropped its pins
	frozen  []*frozenState
}

// complete reports whether the replica needs no origin.
func (p *replica) complete() bool { return p.filled && (p.origin == nil || p.downloaded) }

func (w *world) groupOf(o *v1alpha1.VolumeObject) *group {
	g := w.groups[o.ID()]
	if g == nil {
		g = &group{}
		w.groups[o.ID()] = g
	}
	if g.voters == nil && o.Status.Phase != v1alpha1.VolumePending {
		g.voters, g.changedAt = slices.Clone(o.Status.Members), time.Now()
	}
	return g
}

// onDisk returns a member's replica if it exists, or nil.
func (w *world) onDisk(id string, m v1alpha1.Member) *replica {
	return w.node(m.Node).record(id).replica(m.Replica)
}

// running returns a member's replica if a sidecar or a keeper serves it, or nil.
func (w *world) running(o *v1alpha1.VolumeObject, m v1alpha1.Member) *replica {
	n := w.node(m.Node)
	r := n.record(o.ID())
	if r == nil || !n.up || !n.replicates() || r.key == nil || o.Status.Replicas <= 1 && !o.Status.Grouped &&
		n.mounts[types.UID(o.Status.OwnerUID)] == nil {
		return nil
	}
	return r.replica(m.Replica)
}

func (w *world) hasQuorum(o *v1alpha1.VolumeObject) bool {
	g, up, current := w.groupOf(o), 0, false
	for _, m := range g.voters {
		if p := w.running(o, m); p != nil {
			up, current = up+1, current || p.state == g.state
		}
	}
	return up > len(g.voters)/2 && current
}

// commitState appends to a volume's log, and reports whether a quorum has acknowledged that.
func (w *world) commitState(o *v1alpha1.VolumeObject, next state) bool {
	if !w.hasQuorum(o) {
		return false
	}
	g := w.groupOf(o)
	g.state = next
	for _, m := range g.voters {
		if p := w.running(o, m); p != nil {
			p.state = next
		}
	}
	return true
}

// replicate does the work of a volume's Raft leader: it catches replicas up, and changes the
// membership.
func (w *world) replicate(o *v1alpha1.VolumeObject) {
	if o.Status.Phase == v1alpha1.VolumePending || !w.hasQuorum(o) {
		return
	}
	g := w.groupOf(o)
	source := w.fillSource(o)
	var voters []v1alpha1.Member
	staying := 0
	for _, m := range o.Status.Members {
		p := w.running(o, m)
		if p != nil && (p.state != g.state || !p.filled && source != nil) {
			p.state, w.changed = g.state, true
			p.filled = p.filled || source != nil && (w.calm || w.chance(60)) && w.node(m.Node).fill(o, p, source)
		}
		if g.votes(m) || p != nil && p.filled {
			if voters = append(voters, m); m.Role != v1alpha1.RoleLeaving {
				staying++
			}
		}
	}
	for _, m := range slices.Clone(voters) { // a replica that changes disks takes the vote of its node
		if old, next := volume.DiskChange(new(o.Volume()), m.Node); next != nil && *next == m && old.Role == v1alpha1.RoleLeaving {
			voters = slices.DeleteFunc(voters, func(other v1alpha1.Member) bool { return other == *old })
		}
	}
	if staying >= new(o.Volume()).Voters() {
		voters = slices.DeleteFunc(voters, func(m v1alpha1.Member) bool { return m.Role == v1alpha1.RoleLeaving })
	}
	w.changeVoters(o, voters)
}

// fillSource returns the running voter from which a learner is rebuilt, or nil. It prefers one that
// needs no origin.
func (w *world) fillSource(o *v1alpha1.VolumeObject) (source *replica) {
	for _, m := range w.groupOf(o).voters {
		if p := w.running(o, m); p != nil && p.filled && (source == nil || p.complete()) {
			source = p
		}
	}
	return source
}

func (g *group) votes(m v1alpha1.Member) bool {
	return slices.ContainsFunc(g.voters, func(voter v1alpha1.Member) bool { return voter.Replica == m.Replica })
}

// changeVoters commits a membership, if a majority of the new voters acknowledges it, and announces
// it.
func (w *world) changeVoters(o *v1alpha1.VolumeObject, voters []v1alpha1.Member) {
	g, up := w.groupOf(o), 0
	var ids []string
	same := len(voters) == len(g.voters)
	for _, m := range voters {
		if ids, same = append(ids, m.Replica), same && g.votes(m); w.running(o, m) != nil {
			up++
		}
	}
	// An undeleted Volume can lack the changes that followed its tombstone.
	announced := !slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool { return m.Votes() != g.votes(m) })
	if same && announced || up <= len(voters)/2 {
		return
	}
	g.voters, g.confIndex, g.changedAt = voters, g.confIndex+1, time.Now()
	w.count("outcome: a volume changes its voters")
	edit(w, o, func(o *v1alpha1.VolumeObject) {
		v := new(o.Volume()).Clone()
		volume.Announce(&v, g.confIndex, ids, nil)
		volume.Store(o, v, time.Now())
	})
}
