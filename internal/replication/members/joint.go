package members

import (
	"slices"
)

// A change of voters uses Raft's joint consensus. Content that the old voters committed earlier may
// be missing from a quorum of the new voters: it may exist only on the leaving voters, while others
// received just the metadata in a state transfer (docs/decisions/0015). The leader therefore leaves
// joint consensus only when a quorum of the new voters has all content.

// jointSlow is the number of ticks in joint consensus after which the leader logs a warning.
const jointSlow = 200

// joint is the leader's state for a change of voters in progress.
type joint struct {
	term, changed uint64
	last          uint64 // last log index when the change was first seen; bounds what the old voters committed alone
	tick          int    // tick at which the change was first seen
	leaveIndex    uint64 // index of the entry that leaves joint consensus; 0 if not proposed yet
	slow          bool   // the warning has been logged
}

// Leaving records the index of the proposed entry that leaves joint consensus.
func (p *Planner) Leaving(index uint64) { p.joint.leaveIndex = index }

// endJoint leaves joint consensus once a quorum of the new voters has everything that the old
// voters committed.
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
	if !v.votes(v.ID) { // a leader that is being removed transfers leadership first
		return Successor(v, ready)
	}
	return Step{Action: LeaveJoint}
}

// hasAll reports whether a voter durably has all content that the old voters may have committed
// without the new ones. Reports from before a state transfer do not count. A witness qualifies if
// its log reaches back to every full replica that stays, so that it can bring them up to date.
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
