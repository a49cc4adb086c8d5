package members

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A witness is a voter that keeps records and no state (docs/decisions/0020). What only one copy has applied
// is in the witness' log, and the other must be able to get it from there. So:
//
//   - The witness forgets a record when every voter has it in a durable checkpoint (Unneeded).
//   - When a member is away for more records than the witness may keep, the leader gives it up (giveUp). The
//     witness does not vote then: beside one copy, it would be one more that must not be lost.
//   - A new witness begins its log at the leader's index. It votes when every voter with content has come so
//     far (covered).

const (
	// ReportTicks are between two reports.
	ReportTicks = 20
	// freshTicks is for how long the report of a witness lets the leader act.
	freshTicks = 3 * ReportTicks
	// learnerTicks is for how long a witness keeps records for a learner that is silent.
	learnerTicks = 60 * ReportTicks
	// absentTicks of silence make a member that may be given up.
	absentTicks = 100
)

// Unneeded is up to where nobody needs the log of this witness, and who needs what is behind. A learner may
// become a voter at any time, so it counts, too, from the first call that sees it. One that has been silent
// for long does not: it is no copy, and will not become one before it has come to where this log begins.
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

// covered takes back of members that they are filled, where that would leave a voter with content that has
// not come to the start of the witness' log.
func (p *Planner) limitByWitness(v *View) Wanted {
	want := slices.Clone(v.Wanted)
	for _, w := range want {
		if !w.Witness || !v.votes(w.ID) {
			continue
		}
		r, ok := p.reports[w.ID]
		has := v.Peers[w.ID] // a witness whose log ends before the leader's begins will begin it anew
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

// giveUp takes a member out for which the witness keeps more than it may, and which has been silent for long
// or is out of space. The witness gives up its vote, too, where it would be one of two.
func (p *Planner) evictLaggard(v *View) Step {
	for _, m := range v.Wanted {
		r := p.reports[m.ID]
		if !m.Witness || !r.Witness || v.Tick-r.tick > freshTicks || r.Bytes <= r.Limit || !v.votes(m.ID) {
			continue
		}
		id := r.Laggard
		responds := v.Tick-p.lastSeen[id] < absentTicks || v.Peers[id].Active
		present := responds && !slices.Contains(v.OutOfSpace, id)
		if id == v.ID || id == m.ID || !v.votes(id) || present {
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

// WitnessMayBegin tells whether a witness may begin its log behind an index. It may not while members change,
// and one that is to vote has not come so far: the witness may be needed to bring it there. Where no change
// is under way, a majority has what is committed without this witness.
func WitnessMayBegin(v *View, index uint64) bool {
	return !v.Leads || !v.Joint || !slices.ContainsFunc(v.Voters, func(id uint64) bool {
		return id != v.ID && !v.Wanted.IsWitness(id) && v.Peers[id].Match < index && !mustHaveCommitted(v, id)
	})
}

// WitnessBegins notes where a witness was told to begin its log, before it reports so itself.
func (p *Planner) WitnessBegins(index uint64) {
	for id, r := range p.reports {
		if r.Witness {
			r.Index = max(r.Index, index)
			p.reports[id] = r
		}
	}
}

// mustHaveCommitted tells whether a voter has all that is committed, although it does not answer, because it
// is one of three old members, and another one of them ends before the leader's log begins: so the two others
// are the majority. It may be lost, and then the one that lags is needed to end the change.
func mustHaveCommitted(v *View, id uint64) bool {
	return len(v.Outgoing) == 3 && slices.Contains(v.Outgoing, id) &&
		slices.ContainsFunc(v.Outgoing, func(o uint64) bool { return o != id && v.Peers[o].Lagging })
}
