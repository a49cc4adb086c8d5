package consensus

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// proposals is the leader's state for appending the owner's records to its log.
type proposals struct {
	tail     record.Acceptance // acceptance state at the end of the leader's log
	tailTerm uint64            // the term in which tail is valid; 0 if it is not computed
	proposer uint64            // the replica whose records this leader appended last
	waiting  []Message         // Propose messages that are not processed yet
	fresh    []pb.Entry        // scratch buffer for proposed, used while alone
	names    []byte            // unused part of the buffer for encoded record names
}

// processWaiting handles the queued proposals of remote owners. The caller has drained Raft's
// pending entries, so the end of the log is known.
func (p *proposals) processWaiting(c *Core) {
	for _, m := range p.waiting {
		ack := p.proposed(c, m.From, m.Propose.Entries)
		c.out = append(c.out, Message{To: m.From, From: c.id, Ack: &ack})
	}
	p.waiting = nil
}

// Proposer returns the replica that hosts the owner whose records this leader appended last, or 0
// if it has appended none.
func (c *Core) Proposer() uint64 { return c.proposals.proposer }

// proposed appends those records that continue the sequence at the end of the leader's log, and
// returns the acknowledgment for the owner.
func (p *proposals) proposed(c *Core, from uint64, entries []Entry) Ack {
	if !c.leads || !p.knowTail(c) {
		return Ack{}
	}
	tail := p.tail
	fresh := p.fresh[:0]
	if !c.Alone() { // Raft may retain the slice, so it cannot be reused
		fresh = make([]pb.Entry, 0, len(entries))
	}
	for _, e := range entries {
		// Skip duplicates, records that follow a gap, and records of a fenced owner.
		if tail.Step(e.Kind, e.Name) {
			fresh = append(fresh, pb.Entry{Data: p.name(e)})
		}
	}
	// Propose all entries together, because Raft sends one message per peer and proposal. If Raft
	// drops the proposal, the owner retries.
	if len(fresh) > 0 && p.propose(c, fresh) == nil {
		p.tail, p.proposer = tail, from
	}
	return Ack{Leads: true, Tail: p.tail}
}

// namesPerAlloc is the number of record names that share one allocation, to avoid one allocation
// per record.
const namesPerAlloc = 64

// name encodes the name of a record as the data of a Raft entry.
func (p *proposals) name(e Entry) []byte {
	if len(p.names) < EntrySize {
		p.names = make([]byte, namesPerAlloc*EntrySize)
	}
	b := e.AppendTo(p.names[:0:EntrySize])
	p.names = p.names[EntrySize:]
	return b
}

// propose appends entries to the log.
func (p *proposals) propose(c *Core, fresh []pb.Entry) error {
	if c.Alone() {
		return c.appendAlone(fresh)
	}
	return c.raw.Step(pb.Message{Type: pb.MsgProp, From: c.id, Entries: fresh})
}

// knowTail computes the acceptance state at the end of the log, once per term. It returns false if
// the state cannot be computed yet.
func (p *proposals) knowTail(c *Core) bool {
	if p.tailTerm == c.term {
		return true
	}
	if c.busy() {
		return false // Raft has entries that are not in c.log yet
	}
	p.tail = c.acceptance
	for _, e := range c.log.entries {
		if e.Index <= c.delivered || e.Type != pb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		kind, name, err := DecodeName(e.Data)
		if err != nil {
			return false
		}
		p.tail.Step(kind, name)
	}
	p.tailTerm = c.term
	return true
}
