package consensus

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// proposals is how a leader takes the records of the owner into its log.
type proposals struct {
	tail     record.Acceptance // of its whole log
	tailTerm uint64            // for which term tail holds; 0: not known
	proposer uint64            // whose records it took last, since it was elected
	waiting  []Message         // Propose messages that nobody has looked at yet
	fresh    []pb.Entry        // of a replica that is alone: scratch of proposed
	names    []byte            // what is left of the memory that names of entries are made in
}

// answer takes what owners elsewhere have proposed. All of the log is written: what continues it can be told.
func (p *proposals) processWaiting(c *Core) {
	for _, m := range p.waiting {
		ack := p.proposed(c, m.From, m.Propose.Entries)
		c.out = append(c.out, Message{To: m.From, From: c.id, Ack: &ack})
	}
	p.waiting = nil
}

// Proposer is the replica whose owner's records this leader has taken last; 0: it has taken none.
func (c *Core) Proposer() uint64 { return c.proposals.proposer }

// proposed puts what continues the log into it.
func (p *proposals) proposed(c *Core, from uint64, entries []Entry) Ack {
	if !c.leads || !p.knowTail(c) {
		return Ack{}
	}
	tail := p.tail
	fresh := p.fresh[:0]
	if !c.Alone() { // Raft may keep it
		fresh = make([]pb.Entry, 0, len(entries))
	}
	for _, e := range entries {
		if tail.Step(e.Kind, e.Name) { // else there already, or after a gap, or of an owner that is no more
			fresh = append(fresh, pb.Entry{Data: p.name(e)})
		}
	}
	// All at once: Raft sends a message to each peer for each proposal. If it takes none, the owner proposes again.
	if len(fresh) > 0 && p.propose(c, fresh) == nil {
		p.tail, p.proposer = tail, from
	}
	return Ack{Leads: true, Tail: p.tail}
}

// namesAtOnce are as many as memory is taken for at once: for each of its own it would be an object a record.
const namesPerAlloc = 64

// name encodes an entry.
func (p *proposals) name(e Entry) []byte {
	if len(p.names) < EntrySize {
		p.names = make([]byte, namesPerAlloc*EntrySize)
	}
	b := e.AppendTo(p.names[:0:EntrySize])
	p.names = p.names[EntrySize:]
	return b
}

// propose puts entries behind the log.
func (p *proposals) propose(c *Core, fresh []pb.Entry) error {
	if c.Alone() {
		return c.appendAlone(fresh)
	}
	return c.raw.Step(pb.Message{Type: pb.MsgProp, From: c.id, Entries: fresh})
}

// knowTail finds the acceptance state at the log's end, once a term; false if a part of the log is not written yet.
func (p *proposals) knowTail(c *Core) bool {
	if p.tailTerm == c.term {
		return true
	}
	if c.busy() {
		return false // entries that the log does not have yet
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
