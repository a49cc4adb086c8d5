package members

import (
	"slices"
)

// While voters change, the old and the new ones decide together (Raft's joint consensus). What the old ones
// had committed before may be where the new majority is not: in those who go, and in others by a copy of the
// metadata only, which does not bring content (docs/decisions/0015). So the leader lets the old ones go when
// a majority of the new ones has all of it.

// jointSlow is how many ticks a change may take before the log says what it waits for.
const jointSlow = 200

// joint is a change of voters that this replica leads.
type joint struct {
	term, changed uint64
	last          uint64 // end of the log when it was seen: the old members alone committed no more
	tick          int    // when it was seen
	leaveIndex    uint64 // index of the entry that is to end it; 0: none
	slow          bool   // the log has said so
}

// Leaving notes the index of the entry that ends the change under way.
func (p *Planner) Leaving(index uint64) { p.joint.leaveIndex = index }

// endJoint ends a change of voters when the new ones have everything that the old ones have committed.
func (p *Planner) endJoint(v *View) Step {
	j := &p.joint
	if j.term != v.Term || j.changed != v.Changed {
		*j = joint{term: v.Term, changed: v.Changed, last: v.Last, tick: v.Tick}
	}
	if j.leaveIndex > v.Delivered || v.AutoLeave {
		return Step{}
	}
	ready := func(id uint64) bool { return v.votes(id) && p.hasAll(v, id) }
	if lacking := slices.DeleteFunc(slices.Clone(v.Voters), ready); len(lacking) > (len(v.Voters)-1)/2 {
		if v.Tick-j.tick <= jointSlow || j.slow {
			return Step{}
		}
		j.slow = true
		return Step{Action: WarnSlow, Lacking: lacking}
	}
	if !v.votes(v.ID) { // who goes does not lead
		return Successor(v, ready)
	}
	return Step{Action: LeaveJoint}
}

// hasAll tells whether a voter has, durably, all content up to where the old voters may have committed
// without the new ones. What it said before it was given a copy of the state does not count. A witness has it
// for those who are behind, if its log begins where they are; whoever is to leave, too, needs nothing.
func (p *Planner) hasAll(v *View, id uint64) bool {
	peer, r := v.Peers[id], p.reports[id]
	switch {
	case peer.Lagging || peer.Match < p.joint.last:
		return false
	case id == v.ID:
		return !v.Incomplete
	case r.tick < p.joint.tick:
		return false
	case v.Wanted.IsWitness(id):
		return r.Witness && !slices.ContainsFunc(v.Wanted, func(m Member) bool {
			return !m.Witness && m.Role != Leaving && v.votes(m.ID) && v.Peers[m.ID].Match < r.Index
		})
	}
	return r.Complete && r.Applied >= p.sentState
}
