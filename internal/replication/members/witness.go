package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A witness is a voter that stores the log but no volume state (docs/decisions/0020). If only one
// full replica has applied a record, the other must be able to fetch that record from the witness.
// Therefore:
//
//   - The witness discards a record only when every voter has it in a durable checkpoint
//     (Unneeded).
//   - If an unavailable member misses more records than the witness may retain, the leader evicts
//     that member (evictLaggard). The witness then stops voting: with only one full replica, it
//     would merely be a second single point of failure.
//   - A new witness starts its log at the leader's index. It becomes a voter only when every voting
//     full replica has reached that index (limitByWitness).

const (
	// ReportTicks is the interval between two reports.
	ReportTicks = 20
	// freshTicks is how long the leader may act on a witness's report.
	freshTicks = 3 * ReportTicks
	// learnerTicks is how long a witness retains records for a learner that sends no reports.
	learnerTicks = 60 * ReportTicks
	// absentTicks is how long a member must be unresponsive before it may be evicted.
	absentTicks = 100
)

// Unneeded returns the index up to which no member needs this witness's log, and the voter that
// lags most. A learner may be promoted at any time, so it also pins the log, from the first call
// that sees it. A learner that has not reported for learnerTicks no longer does: it does not count
// toward redundancy, and is not promoted until it has reached the start of this log.
func (p *Planner) Unneeded(v *View) (upTo, laggard uint64) {
	upTo = v.Applied
	for _, id := range slices.Concat(v.Voters, v.Outgoing) {
		if at := p.reports[id].Index; id != v.ID && (at < upTo || laggard == 0) {
			upTo, laggard = min(upTo, at), id
		}
	}
	for _, id := range slices.Concat(v.Learners, v.Demoted) {
		if id == v.ID || v.Wanted.IsWitness(id) {
			continue
		}
		if _, known := p.joined[id]; !known {
			p.joined[id] = v.Tick
		}
		if r := p.reports[id]; v.Tick-max(r.tick, p.joined[id]) < learnerTicks {
			upTo = min(upTo, r.Index)
		}
	}
	return upTo, laggard
}

// limitByWitness returns the wanted members, with Filled cleared for every learner whose promotion
// would leave a voting full replica behind the start of the witness's log.
func (p *Planner) limitByWitness(v *View) Wanted {
	want := slices.Clone(v.Wanted)
	for _, w := range want {
		if !w.Witness || !v.votes(w.ID) {
			continue
		}
		r, ok := p.reports[w.ID]
		// A witness whose log ends before the leader's log starts is about to restart its log.
		has := v.Peers[w.ID]
		keeps := ok && v.Tick-r.tick < freshTicks && !has.Lagging && has.Match >= v.Base
		for i := range want {
			if m := &want[i]; m.Role == Learner && !m.Witness {
				m.Filled = m.Filled && keeps && v.Peers[m.ID].Match >= r.Index
			}
		}
	}
	for i := range want {
		m := &want[i]
		if !m.Witness || m.Role != Learner || !m.Filled {
			continue
		}
		r := p.reports[m.ID]
		m.Filled = r.Witness && v.Tick-r.tick < freshTicks && !slices.ContainsFunc(want, func(o Member) bool {
			joins := o.Role == Learner && o.Filled && v.learns(o.ID)
			return !o.Witness && (joins || v.votes(o.ID)) && v.Peers[o.ID].Match < r.Index
		})
	}
	return want
}

// evictLaggard removes a voter for which the witness retains more than its limit, if that voter is
// unresponsive or out of space. It also demotes the witness if only two voters would remain.
//
// An unresponsive voter stays until an owner on another replica writes through this leader. The log does
// not grow before that, and the voter may host an owner that still has a quorum with the witness.
func (p *Planner) evictLaggard(v *View) Step {
	for _, m := range v.Wanted {
		r := p.reports[m.ID]
		if !m.Witness || !r.Witness || v.Tick-r.tick > freshTicks || r.Bytes <= r.Limit || !v.votes(m.ID) {
			continue
		}
		id := r.Laggard
		responds := v.Tick-p.lastSeen[id] < absentTicks || v.Peers[id].Active
		mayOwn := v.Proposer == 0 || v.Proposer == id
		stays := (responds || mayOwn) && !slices.Contains(v.OutOfSpace, id)
		if id == v.ID || id == m.ID || !v.votes(id) || stays {
			continue
		}
		changes := []pb.ConfChangeSingle{remove(id)}
		if len(v.Voters) == 3 {
			changes = append(changes, addLearner(m.ID))
		}
		return Step{Action: GiveUp, Changes: changes, Report: r.Report}
	}
	return Step{}
}

// WitnessMayBegin reports whether a witness may restart its log after an index. It may not during
// joint consensus while one of the new voters has not reached that index, because that voter may
// need the witness's log to catch up. Outside joint consensus, a quorum has all committed entries
// without this witness.
func WitnessMayBegin(v *View, index uint64) bool {
	return !v.Leads || !v.Joint || !slices.ContainsFunc(v.Voters, func(id uint64) bool {
		return id != v.ID && !v.Wanted.IsWitness(id) && v.Peers[id].Match < index && !mustHaveCommitted(v, id)
	})
}

// WitnessBegins records the index at which a witness was told to restart its log, before the
// witness reports that index itself.
func (p *Planner) WitnessBegins(index uint64) {
	for id, r := range p.reports {
		if r.Witness {
			r.Index = max(r.Index, index)
			p.reports[id] = r
		}
	}
}

// mustHaveCommitted reports whether a voter must have all committed entries, even if it does not
// respond. That holds if it is one of three old voters and another old voter's log ends before the
// leader's log starts, because the remaining two formed the quorum. The voter may have been lost
// since, and then the lagging one is needed to leave joint consensus.
func mustHaveCommitted(v *View, id uint64) bool {
	return len(v.Outgoing) == 3 && slices.Contains(v.Outgoing, id) &&
		slices.ContainsFunc(v.Outgoing, func(o uint64) bool { return o != id && v.Peers[o].Lagging })
}
