package consensus

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
)

// A probe confirms that a leader has not been replaced, without writing to the log. It is Raft's
// ReadIndex round, in messages of its own because the context of a heartbeat is taken:
//
//  1. The leader sends its term and a round number. One round is in flight at a time, and all requests
//     that arrive meanwhile share the next.
//  2. A voter responds unless it has seen a higher term.
//  3. With responses from a quorum, no other leader had been elected when the round began.

// Probe is the request or the response of one round.
type Probe struct {
	Term, Round uint64
	Response    bool
}

// probes is the leader's state of the rounds.
type probes struct {
	sent, confirmed uint64   // numbers of the latest rounds
	wanted          bool     // a request waits for the round after sent
	term            uint64   // the term of responded
	responded       []uint64 // voters that have responded in the round sent
	fastest         uint64   // the voter that completed the latest round
}

// RequestProbe returns the number of a round that begins after the call.
func (c *Core) RequestProbe() (round uint64) {
	p := &c.probes
	round, p.wanted = p.sent+1, true
	p.advance(c)
	return round
}

// Probed reports whether a round has shown that no owner after the given epoch had been accepted. If
// possible is false, this replica cannot show that, because it does not lead or knows of a newer epoch.
func (c *Core) Probed(round uint64, epoch record.Epoch) (confirmed, possible bool) {
	if !c.leads || !c.proposals.knowTail(c) || c.proposals.tail.Epoch != epoch {
		return false, false
	}
	return c.probes.confirmed >= round, true
}

// advance completes the round in flight if a quorum has responded, and begins the next if it is wanted.
func (p *probes) advance(c *Core) {
	for c.leads {
		if p.confirmed < p.sent && p.hasQuorum(c) {
			p.confirmed = p.sent
		}
		if p.confirmed < p.sent || !p.wanted {
			return
		}
		p.sent, p.wanted, p.responded = p.sent+1, false, p.responded[:0]
		// With three voters one response is enough, and tick sends to the other voter if it is late.
		if m := c.Members(); len(m.Voters) == 3 && !c.Joint() && slices.Contains(m.Voters, p.fastest) {
			p.send(c, []uint64{p.fastest})
		} else {
			p.send(c, slices.Concat(m.Voters, m.VotersOutgoing))
		}
	}
}

func (p *probes) hasQuorum(c *Core) bool {
	return c.isQuorum(func(id uint64) bool { return id == c.id || p.term == c.term && slices.Contains(p.responded, id) })
}

func (p *probes) send(c *Core, to []uint64) {
	for _, id := range to {
		if id != c.id {
			c.out = append(c.out, Message{To: id, From: c.id, Probe: &Probe{Term: c.term, Round: p.sent}})
		}
	}
}

// tick repeats the round in flight, whose messages may have been lost.
func (p *probes) tick(c *Core) {
	if p.advance(c); c.leads && p.confirmed < p.sent {
		p.send(c, slices.Concat(c.Members().Voters, c.Members().VotersOutgoing))
	}
}

// step processes a request or a response.
func (p *probes) step(c *Core, from uint64, m Probe) {
	switch {
	case !m.Response && c.term <= m.Term:
		m.Response = true
		c.out = append(c.out, Message{To: from, From: c.id, Probe: &m})
	case m.Response && m.Term == c.term && m.Round == p.sent && p.confirmed < p.sent:
		if p.term != c.term {
			p.term, p.responded = c.term, p.responded[:0]
		}
		if !slices.Contains(p.responded, from) {
			p.responded, p.fastest = append(p.responded, from), from
		}
		p.advance(c)
	}
}
