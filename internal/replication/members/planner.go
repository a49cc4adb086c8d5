package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Planner tracks the members' reports and the changes that the leader has started. It is not safe
// for concurrent use.
type Planner struct {
	reports  map[uint64]received
	lastSeen map[uint64]int // tick of each peer's last message
	joined   map[uint64]int // tick at which this witness first saw each learner

	proposed        uint64 // index of the last proposed membership change
	joint           joint
	sentState       uint64 // highest index of any state transfer that this replica has sent
	followed        int    // tick of the last leadership transfer to the owner
	forcedElections int    // number of AskToLead steps so far
}

// received is a report and the tick at which it arrived.
type received struct {
	Report
	tick int
}

// NewPlanner returns a Planner that has received no reports.
func NewPlanner() *Planner {
	return &Planner{reports: map[uint64]received{}, lastSeen: map[uint64]int{}, joined: map[uint64]int{}}
}

// Heard records that a message from a peer arrived at the given tick.
func (p *Planner) Heard(from uint64, tick int) { p.lastSeen[from] = tick }

// Reported records a member's report.
func (p *Planner) Reported(from uint64, r Report, tick int) {
	// Neither a durable checkpoint nor the start of a witness's log moves backward, so a lower
	// index comes from a reordered report.
	r.Index = max(r.Index, p.reports[from].Index)
	p.reports[from], p.lastSeen[from] = received{r, tick}, tick
}

// GaveState records that a peer is receiving a state transfer at an index. The transfer contains no
// content.
func (p *Planner) GaveState(index uint64) { p.sentState = max(p.sentState, index) }

// Proposed records the index of a proposed membership change.
func (p *Planner) Proposed(index uint64) { p.proposed = index }

// Next returns the leader's next step toward the membership in the Volume object. Only one change
// is in progress at a time.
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

// change returns the next membership change, or a step that must precede it.
func (p *Planner) change(v *View) Step {
	step := Step{Action: Change, Changes: nextChange(v, p.limitByWitness(v))}
	// An incomplete leader evicts no member: the unavailable member may have the only complete
	// state.
	if len(step.Changes) == 0 && !v.Incomplete {
		step = p.evictLaggard(v)
	}
	if len(step.Changes) == 0 {
		return p.followOwner(v)
	}
	stays := func(id uint64) bool { return !slices.Contains(step.Changes, remove(id)) }
	if !stays(v.ID) {
		if v.Serving { // the recipient of the state transfer may be the only remaining member
			return Step{}
		}
		// Transfer leadership before the removal, or the group would be leaderless until the next
		// election.
		if first := Successor(v, stays); first.Action != Wait {
			return first
		}
	}
	if losesReplica(v, step.Changes) && (!stays(v.ID) || v.Incomplete) {
		// The leaving voters may have content that the remaining ones are missing, so wait for the
		// rebuild.
		return Step{}
	}
	return step
}

// unannounced reports whether a completed membership change is not yet recorded in the Volume
// object.
func (v *View) unannounced() bool {
	return slices.ContainsFunc(v.Wanted, func(m Member) bool {
		// A witness may have been demoted to learner before it was marked as leaving.
		leaves := m.Role == Leaving && v.learns(m.ID)
		return m.Role == Learner && v.votes(m.ID) || m.Role != Learner && !v.votes(m.ID) && !leaves
	})
}

// losesReplica reports whether the changes remove a voting full replica without promoting another.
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
