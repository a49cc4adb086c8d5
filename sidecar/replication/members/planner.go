package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Planner remembers what members have said and what the leader has begun. It is not safe for concurrent use.
type Planner struct {
	reports  map[uint64]received
	lastSeen map[uint64]int // tick of a peer's last message
	joined   map[uint64]int // tick at which this witness has heard of a learner

	proposed        uint64 // index of the change that was proposed last
	joint           joint
	sentState       uint64 // the newest index of which a copy of the state was given away
	followed        int    // tick at which the owner was asked to lead
	forcedElections int    // how often others were asked to stand for election
}

// received is a report, and the tick at which it came.
type received struct {
	Report
	tick int
}

// NewPlanner has heard of nobody.
func NewPlanner() *Planner {
	return &Planner{reports: map[uint64]received{}, lastSeen: map[uint64]int{}, joined: map[uint64]int{}}
}

// Heard notes a sign of life.
func (p *Planner) Heard(from uint64, tick int) { p.lastSeen[from] = tick }

// Reported takes a member's report.
func (p *Planner) Reported(from uint64, r Report, tick int) {
	// A durable checkpoint does not go back, nor does the start of a witness' log: such a report is late.
	r.Index = max(r.Index, p.reports[from].Index)
	p.reports[from], p.lastSeen[from] = received{r, tick}, tick
}

// GaveState notes that a peer gets a copy of the state at an index, which brings no content.
func (p *Planner) GaveState(index uint64) { p.sentState = max(p.sentState, index) }

// Proposed notes the index of a change.
func (p *Planner) Proposed(index uint64) { p.proposed = index }

// Next is the step of a leader that brings its group nearer to what the Volume object names. There is one
// change at a time.
func (p *Planner) Next(v *View) Step {
	switch {
	case v.Joint:
		return p.endJoint(v)
	case v.Commit < v.Last && p.proposed == v.Last:
		return Step{}
	case v.unannounced():
		return Step{Action: Announce}
	case !v.Alone:
		return p.change(v)
	case slices.ContainsFunc(v.Wanted, func(m Member) bool { return m.ID != v.ID }):
		return Step{Action: RecordMembers}
	}
	return Step{}
}

// change is the next change of members, or what must happen before it.
func (p *Planner) change(v *View) Step {
	step := Step{Action: Change, Changes: nextChange(v, p.limitByWitness(v))}
	if len(step.Changes) == 0 && !v.Incomplete { // else who is away may be the only one with a state
		step = p.evictLaggard(v)
	}
	if len(step.Changes) == 0 {
		return p.followOwner(v)
	}
	stays := func(id uint64) bool { return !slices.Contains(step.Changes, remove(id)) }
	if !stays(v.ID) {
		if v.Serving { // who is caught up by it may be the only one that stays
			return Step{}
		}
		if first := Successor(v, stays); first.Action != Wait { // or nobody would lead for a while
			return first
		}
	}
	if losesReplica(v, step.Changes) && (!stays(v.ID) || v.Incomplete) {
		return Step{} // who stays may lack content that only those have who go: it is filled first
	}
	return step
}

// unannounced tells whether the Volume object has not heard yet of a change that is done.
func (v *View) unannounced() bool {
	return slices.ContainsFunc(v.Wanted, func(m Member) bool {
		// A witness may have given up its vote before it was told to leave.
		leaves := m.Role == Leaving && v.learns(m.ID)
		return m.Role == Learner && v.votes(m.ID) || m.Role != Learner && !v.votes(m.ID) && !leaves
	})
}

// losesCopy tells whether voters with content go for whom nobody comes who has content, too.
func losesReplica(v *View, changes []pb.ConfChangeSingle) bool {
	goes, comes := false, false
	for _, c := range changes {
		if !v.Wanted.IsWitness(c.NodeID) {
			goes = goes || c.Type == pb.ConfChangeRemoveNode && v.votes(c.NodeID)
			comes = comes || c.Type == pb.ConfChangeAddNode
		}
	}
	return goes && !comes
}
