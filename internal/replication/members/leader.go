package members

import (
	"slices"
)

// Successor returns a step that transfers leadership to the most up-to-date voter that may accepts,
// excluding witnesses. It returns Wait if there is no such voter. A voter that has the whole log is
// eligible even if it has not responded recently.
func Successor(v *View, may func(id uint64) bool) Step {
	var step Step
	for _, id := range slices.Concat(v.Voters, v.Outgoing) {
		peer, best := v.Peers[id], v.Peers[step.To]
		unavailable := peer.Lagging || !peer.Active && peer.Match < v.Last
		if id == v.ID || !may(id) || v.Wanted.IsWitness(id) || unavailable {
			continue
		}
		better := peer.Active && !best.Active || peer.Active == best.Active && peer.Match > best.Match
		if step.To == 0 || better {
			step = Step{Action: Transfer, To: id}
		}
	}
	return step
}

// Anybody is a filter for Successor that accepts every voter.
func Anybody(uint64) bool { return true }

// followTicks is the minimum number of ticks between two attempts to move leadership to the owner.
const followTicks = 100

// followOwner transfers leadership to the owner's replica if that is another voter. Otherwise every
// write would take an extra hop through this leader.
func (p *Planner) followOwner(v *View) Step {
	owner, peer := v.Proposer, v.Peers[v.Proposer]
	if owner == v.ID || !v.votes(owner) || peer.Lagging || peer.Match+Near < v.Last || slices.Contains(v.Avoided, owner) {
		return Step{}
	}
	if p.followed != 0 && v.Tick-p.followed < followTicks {
		return Step{}
	}
	p.followed = v.Tick
	return Step{Action: Transfer, To: owner}
}

// StepDown plans the leadership transfer of a leader whose state is being replaced. Such a leader
// can neither apply entries nor bring followers up to date. The witness is chosen if its log is
// longer than that of every full replica.
//
// cannotSend means that a follower needs content that exists only in this replica's arena. No
// follower can then obtain the whole log, which a normal transfer requires. Entries that only this
// replica has cannot be committed, so the other voters are told in turn to campaign without them.
func (p *Planner) StepDown(v *View, cannotSend bool) Step {
	others := slices.DeleteFunc(slices.Concat(v.Voters, v.Outgoing), func(id uint64) bool {
		return id == v.ID || !v.Peers[id].Active
	})
	hasLog := func(id uint64) bool { return v.Peers[id].Match >= v.Last }
	if cannotSend && len(others) > 0 && !slices.ContainsFunc(others, hasLog) {
		to := others[p.forcedElections%len(others)]
		p.forcedElections++
		return Step{Action: AskToLead, To: to}
	}
	var witness, most uint64
	for _, id := range others {
		if v.Wanted.IsWitness(id) {
			witness = id
		} else {
			most = max(most, v.Peers[id].Match)
		}
	}
	if v.Peers[witness].Match > most {
		return Step{Action: Transfer, To: witness}
	}
	return Successor(v, Anybody)
}
