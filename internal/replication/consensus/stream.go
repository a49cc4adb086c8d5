package consensus

import (
	"encoding/binary"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Entry identifies a record in the Raft log.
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

// DecodeName decodes the data of a Raft entry that Encode produced.
func DecodeName(b []byte) (record.Kind, record.Name, error) {
	if len(b) != EntrySize || b[0] != 1 || b[2]|b[3] != 0 {
		return 0, record.Name{}, fmt.Errorf(
			"invalid record name of %d bytes in a log entry; it may be from a newer version", len(b))
	}
	le := binary.LittleEndian
	return record.Kind(b[1]), record.Name{Epoch: record.Epoch(le.Uint64(b[4:])), Incarnation: record.Incarnation(le.Uint32(b[12:])), Seq: record.Seq(le.Uint64(b[16:]))}, nil
}

// Message is a message from one replica of the group to another. Exactly one pointer is set.
type Message struct {
	To, From  uint64
	Raft      *pb.Message
	Propose   *Propose
	Ack       *Ack
	Probe     *Probe
	LinkCheck *LinkCheck
}

// Propose asks the leader to append records to the log, in the given order.
type Propose struct{ Entries []Entry }

// Ack is the leader's response to a Propose.
type Ack struct {
	Leads bool              // false if the recipient is not the leader and appended nothing
	Tail  record.Acceptance // acceptance state at the end of the leader's log
}

// ProposeBatch is the maximum number of records in one Propose.
const ProposeBatch = 64

// stream is the queue of records that the owner has acknowledged to the application, but that the
// group has not yet accepted.
type stream struct {
	entries []Entry
	memory  []Entry // backing array of entries, reused once the queue is empty
	next    int     // entries[:next] have been proposed to the current leader
	batched int     // the last batched entries are not proposed before EndBatch
	moved   uint64  // tick of the last progress
	again   uint64  // tick at which the whole queue was last proposed again
	fenced  bool    // some queued record can never be accepted
}

// Append queues a record of the owner. The next Ready proposes it.
func (c *Core) Append(e Entry) {
	c.AppendToBatch(e)
	c.EndBatch()
}

// EndBatch lets the next Ready propose the records that AppendToBatch has queued.
func (c *Core) EndBatch() { c.stream.batched = 0 }

// AppendToBatch queues a record of the owner that is not proposed before EndBatch is called.
// Otherwise, each acknowledgment would propose the few records that were queued since the previous
// one, and all replicas would sync continuously for records that nobody waits for.
func (c *Core) AppendToBatch(e Entry) {
	c.stream.batched++
	if c.Undecided() == 0 {
		c.stream.moved = c.ticks
	}
	c.stream.push(e)
	if a := c.acceptance; e.Name.Epoch < a.Epoch || e.Name.Epoch == a.Epoch && e.Name.Incarnation != a.Incarnation {
		c.stream.fenced = true // the owner does not know yet that another owner has taken over
	}
}

// flush proposes the queued records that have not been proposed to the current leader.
func (c *Core) flush() {
	s := &c.stream
	end := len(s.entries) - s.batched
	if s.next >= end || c.leader == 0 {
		return
	}
	if c.leads {
		c.proposals.proposed(c, c.id, s.entries[s.next:end])
		s.next = end
		return
	}
	for s.next < end {
		n := min(end-s.next, ProposeBatch)
		part := append([]Entry(nil), s.entries[s.next:s.next+n]...)
		c.out = append(c.out, Message{To: c.leader, From: c.id, Propose: &Propose{part}})
		s.next += n
	}
}

// push adds a record to the end of the queue.
func (s *stream) push(e Entry) {
	if s.entries == nil {
		s.entries = s.memory[:0]
	}
	// Grow manually, so that s.memory always refers to the start of the backing array.
	if len(s.entries) == cap(s.entries) {
		s.memory = append(make([]Entry, 0, max(2*len(s.entries), 16)), s.entries...)
		s.entries = s.memory
	}
	s.entries = append(s.entries, e)
}

// pop removes an accepted record if it is at the head of the queue, and reports whether it was.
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

// skip removes the records that the acceptance state of a transferred state includes. Records of an
// earlier epoch may also have been accepted, but that can no longer be determined.
func (s *stream) skip(a record.Acceptance) {
	for len(s.entries) > 0 && a.Includes(s.entries[0].Name) {
		s.pop(s.entries[0].Name)
	}
}

// review marks the stream as fenced if a queued record can never be accepted.
func (s *stream) review(a record.Acceptance) {
	for _, e := range s.entries {
		if e.Name.Epoch < a.Epoch || e.Name.Epoch == a.Epoch && (e.Name.Incarnation != a.Incarnation || e.Name.Seq <= a.Last) {
			s.fenced = true
		}
	}
}

// tick ends the batch, and proposes the whole queue again after resendTicks without progress.
func (s *stream) tick(c *Core) {
	s.batched = 0
	if len(s.entries) > 0 && c.ticks-s.moved >= resendTicks && c.ticks-s.again >= resendTicks {
		s.again, s.next = c.ticks, 0
	}
}

// acked processes the leader's Ack. If the leader's log contains none of the proposed records, a
// message was lost and the queue is proposed again. This happens at most once per heartbeat
// interval, because more such Acks may be in flight.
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

// Unaccepted returns how many of the owner's records are waiting to be accepted, and the number of
// ticks since the last progress.
func (c *Core) Unaccepted() (n int, elapsed uint64) {
	if len(c.stream.entries) == 0 {
		return 0, 0
	}
	return len(c.stream.entries), c.ticks - c.stream.moved
}

// Queued returns a copy of the owner's records that are waiting to be accepted.
func (c *Core) Queued() []Entry { return append([]Entry(nil), c.stream.entries...) }

// Fenced reports whether another owner has taken over, so that some queued records can never be
// accepted.
func (c *Core) Fenced() bool { return c.stream.fenced }

// Drop discards the queued records of a fenced owner, and returns their number.
func (c *Core) Drop() int {
	n := len(c.stream.entries)
	c.stream = stream{}
	return n
}
