package members

import (
	"slices"
)

// Successor hands leadership to the voter with content that has most, of those that may have it; Wait if
// there is none. Raft forgets every ten ticks who has answered, so one that has all of the log may be asked
// although it seems to be silent.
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

// Anybody may be the Successor.
func Anybody(uint64) bool { return true }

// followTicks are between two attempts to have the owner lead.
const followTicks = 100

// followOwner hands leadership to the owner, if it is a voter elsewhere: each of its writes would go to this
// replica first.
func (p *Planner) followOwner(v *View) Step {
	owner, peer := v.Proposer, v.Peers[v.Proposer]
	if owner == v.ID || !v.votes(owner) || peer.Lagging || peer.Match+Near < v.Last {
		return Step{}
	}
	if p.followed != 0 && v.Tick-p.followed < followTicks {
		return Step{}
	}
	p.followed = v.Tick
	return Step{Action: Transfer, To: owner}
}

// StepDown is for a leader whose state is being replaced: it can neither apply, nor bring others up to date.
// A witness is to lead if it has more than everybody with content.
//
// cannotSend: a peer needs content that is in this replica's arena alone. Then nobody comes to have all of
// the log, and what is in it alone nobody has committed. So the others are asked in turn to stand for
// election without it.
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
