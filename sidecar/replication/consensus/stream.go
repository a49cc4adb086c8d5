package consensus

import (
	"encoding/binary"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Entry names a record in Raft's log.
type Entry struct {
	Kind record.Kind
	Name record.Name
}

// EntrySize is the length of an encoded Entry.
const EntrySize = 24

// Encode returns the data of the Raft entry.
func (e Entry) Encode() []byte { return e.AppendTo(make([]byte, 0, EntrySize)) }

// AppendTo appends the data of the Raft entry to b.
func (e Entry) AppendTo(b []byte) []byte {
	b = append(b, 1, byte(e.Kind), 0, 0) // version
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Name.Epoch))
	b = binary.LittleEndian.AppendUint32(b, uint32(e.Name.Incarnation))
	return binary.LittleEndian.AppendUint64(b, uint64(e.Name.Seq))
}

// DecodeName reads what Encode wrote.
func DecodeName(b []byte) (record.Kind, record.Name, error) {
	if len(b) != EntrySize || b[0] != 1 || b[2]|b[3] != 0 {
		return 0, record.Name{}, fmt.Errorf(
			"invalid record name of %d bytes in a log entry; it may be from a newer version", len(b))
	}
	le := binary.LittleEndian
	return record.Kind(b[1]), record.Name{Epoch: record.Epoch(le.Uint64(b[4:])), Incarnation: record.Incarnation(le.Uint32(b[12:])), Seq: record.Seq(le.Uint64(b[16:]))}, nil
}

// Message goes from one replica of the group to another. One of the pointers is set.
type Message struct {
	To, From uint64
	Raft     *pb.Message
	Propose  *Propose
	Ack      *Ack
}

// Propose asks the leader to put records into the log, in this order.
type Propose struct{ Entries []Entry }

// Ack answers a Propose.
type Ack struct {
	Leads bool              // else nothing was taken
	Tail  record.Acceptance // of the leader's whole log
}

// proposeBatch bounds the records of one Propose.
const proposeBatch = 64

// stream is what the owner has answered and the group has not accepted, in order.
type stream struct {
	entries []Entry
	memory  []Entry // that entries began in, for when all of it is accepted
	next    int     // entries[:next] were proposed to the present leader
	moved   uint64  // tick of the last progress
	again   uint64  // tick of the last proposal of everything
	fenced  bool    // something of the stream can never be accepted
}

// Append puts a record of the owner at the end of its stream. Ready proposes it.
func (c *Core) Append(e Entry) {
	if len(c.stream.entries) == 0 {
		c.stream.moved = c.ticks
	}
	c.stream.push(e)
	if a := c.acceptance; e.Name.Epoch < a.Epoch || e.Name.Epoch == a.Epoch && e.Name.Incarnation != a.Incarnation {
		c.stream.fenced = true // its owner does not know yet that another one has taken over
	}
}

// flush proposes what is new in the stream.
func (c *Core) flush() {
	s := &c.stream
	if s.next == len(s.entries) || c.leader == 0 {
		return
	}
	if c.leads {
		c.proposals.proposed(c, c.id, s.entries[s.next:])
		s.next = len(s.entries)
		return
	}
	for s.next < len(s.entries) {
		n := min(len(s.entries)-s.next, proposeBatch)
		part := append([]Entry(nil), s.entries[s.next:s.next+n]...)
		c.out = append(c.out, Message{To: c.leader, From: c.id, Propose: &Propose{part}})
		s.next += n
	}
}

// push puts a record at the end.
func (s *stream) push(e Entry) {
	if s.entries == nil {
		s.entries = s.memory[:0]
	}
	if len(s.entries) == cap(s.entries) { // else what was accepted would move along
		s.memory = append(make([]Entry, 0, max(2*len(s.entries), 16)), s.entries...)
		s.entries = s.memory
	}
	s.entries = append(s.entries, e)
}

// pop drops a record that was accepted, and tells whether it was the first of the stream.
func (s *stream) pop(n record.Name) bool {
	if len(s.entries) == 0 || s.entries[0].Name != n {
		return false
	}
	s.next = max(0, s.next-1)
	if s.entries = s.entries[1:]; len(s.entries) == 0 {
		s.entries = nil
	}
	return true
}

// skip drops what an acceptance state of a peer has accepted. (What is of an epoch before that one may have been accepted, too, and nobody
// can tell any more.)
func (s *stream) skip(a record.Acceptance) {
	for len(s.entries) > 0 && a.Includes(s.entries[0].Name) {
		s.pop(s.entries[0].Name)
	}
}

// review finds what can never be accepted.
func (s *stream) review(a record.Acceptance) {
	for _, e := range s.entries {
		if e.Name.Epoch < a.Epoch || e.Name.Epoch == a.Epoch && (e.Name.Incarnation != a.Incarnation || e.Name.Seq <= a.Last) {
			s.fenced = true
		}
	}
}

// tick proposes everything anew where nothing moves.
func (s *stream) tick(c *Core) {
	if len(s.entries) > 0 && c.ticks-s.moved >= resendTicks && c.ticks-s.again >= resendTicks {
		s.again, s.next = c.ticks, 0
	}
}

// acked takes the leader's word on how far its log has come. What it lacks although it was proposed follows a message that was lost. It is
// proposed again, but not for every Ack that was under way meanwhile.
func (s *stream) acked(from uint64, a Ack, c *Core) {
	if from != c.leader || !a.Leads {
		return
	}
	n := 0
	for n < len(s.entries) && a.Tail.Includes(s.entries[n].Name) {
		n++
	}
	if n == 0 && s.next > 0 && c.ticks-s.again >= HeartbeatTicks {
		s.again, s.next = c.ticks, 0
	}
}

// Unaccepted is how many records of the owner wait for acceptance, and for how many ticks nothing has moved.
func (c *Core) Unaccepted() (n int, elapsed uint64) {
	if len(c.stream.entries) == 0 {
		return 0, 0
	}
	return len(c.stream.entries), c.ticks - c.stream.moved
}

// Fenced tells that another owner has taken over: a part of the stream can never be accepted.
func (c *Core) Fenced() bool { return c.stream.fenced }

// Drop forgets the stream: what is in it was answered by an owner that is fenced.
func (c *Core) Drop() int {
	n := len(c.stream.entries)
	c.stream = stream{}
	return n
}
