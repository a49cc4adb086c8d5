package wire

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// Source provides the payloads of the records that messages refer to.
type Source interface {
	// Payload returns a record with all of its content. The content must not change while the
	// record's Buffer has a reference.
	Payload(record.Name) (Payload, error)
}

// MissingError means that the Source does not have the record of a log entry.
type MissingError struct {
	Index uint64 // index of the log entry
	Err   error
}

func (e *MissingError) Error() string { return e.Err.Error() }
func (e *MissingError) Unwrap() error { return e.Err }

// Encoder assembles the body of a frame without copying content. It reuses its memory for the next
// frame.
type Encoder struct {
	parts   [][]byte                 // the first part is the message itself
	sums    []func(block int) uint32 // checksums of the content parts; may be shorter than parts
	buffers []*sharedbuf.Buffer      // the memory of the records
	heads   []byte                   // buffer for headers; parts may alias it or its earlier allocations
}

// Parts returns the body of the last encoded frame.
func (e *Encoder) Parts() [][]byte { return e.parts }

// Sums returns, for each content part, a function that gives the CRC32C of each 4 KiB block.
func (e *Encoder) Sums() []func(block int) uint32 { return e.sums[:min(len(e.sums), len(e.parts))] }

// Buffers returns what a caller must retain to use the parts later.
func (e *Encoder) Buffers() []*sharedbuf.Buffer { return e.buffers }

// Reset drops the references to the records of the last frame.
func (e *Encoder) Reset() {
	clear(e.parts)
	clear(e.sums)
	clear(e.buffers)
	e.buffers = e.buffers[:0]
	e.parts, e.sums, e.heads = append(e.parts[:0], nil), e.sums[:0], e.heads[:0]
}

// Raft encodes a FrameRaft. If the records do not fit into one frame, it splits m into two
// messages, encodes first and returns the remainder as rest. It returns a *MissingError if a record
// is unavailable.
func (e *Encoder) Raft(m *pb.Message, records Source) (first, rest *pb.Message, err error) {
	n, err := e.addRecords(len(m.Entries), func(i int) (int, error) { return e.entry(&m.Entries[i], records) })
	if err != nil {
		return nil, nil, &MissingError{m.Entries[n].Index, err}
	}
	first = m
	if n < len(m.Entries) {
		begin, end, prev := *m, *m, m.Entries[n-1]
		begin.Entries = m.Entries[:n]
		end.Index, end.LogTerm, end.Entries = prev.Index, prev.Term, m.Entries[n:]
		first, rest = &begin, &end
	}
	return first, rest, e.message(first)
}

// Propose encodes a FramePropose with as many entries as fit, and returns the remaining entries.
func (e *Encoder) Propose(entries []consensus.Entry, records Source) (rest []consensus.Entry, err error) {
	n, err := e.addRecords(len(entries), func(i int) (int, error) { return e.record(entries[i].Name, records) })
	if err != nil {
		return nil, err
	}
	head := le.AppendUint32(nil, uint32(n))
	for _, entry := range entries[:n] {
		head = entry.AppendTo(head)
	}
	e.parts[0] = head
	return entries[n:], nil
}

// EncodeAck encodes the body of a FrameAck.
func EncodeAck(a consensus.Ack) []byte {
	b := []byte{0}
	if a.Leads {
		b[0] = 1
	}
	return a.Tail.Append(b)
}

// addRecords starts a frame, adds up to count records until the frame is full, and returns the
// number added.
func (e *Encoder) addRecords(count int, add func(i int) (size int, err error)) (n int, err error) {
	e.Reset()
	for total := 0; n < count; n++ {
		before := len(e.parts)
		size, err := add(n)
		if err != nil {
			return n, err
		}
		if total += size; n > 0 && total > messageBytes {
			clear(e.parts[before:])
			e.parts = e.parts[:before]
			break
		}
	}
	return n, nil
}

// message encodes the Raft message as the first part of the frame.
func (e *Encoder) message(m *pb.Message) error {
	head := e.head(4 + m.Size())
	le.PutUint32(head, uint32(len(head)-4))
	if _, err := m.MarshalTo(head[4:]); err != nil {
		return fmt.Errorf("encode Raft message: %w", err)
	}
	e.parts[0] = head
	return nil
}

// entry adds the record that a Raft entry refers to, if any.
func (e *Encoder) entry(entry *pb.Entry, records Source) (size int, err error) {
	if !namesRecord(entry) {
		return 0, nil
	}
	_, name, err := consensus.DecodeName(entry.Data)
	if err != nil {
		return 0, err
	}
	return e.record(name, records)
}

// record adds a record, preceded by its length and its list of fresh operations.
func (e *Encoder) record(name record.Name, records Source) (size int, err error) {
	p, err := records.Payload(name)
	if err != nil {
		return 0, err
	}
	at, fresh, ops := len(e.parts), 0, p.Record.Ops
	size = len(p.Sealed)
	if b := p.Record.Buffer; b != nil {
		e.buffers = append(e.buffers, b)
	}
	e.parts = append(e.parts, nil, p.Sealed)
	for i := range ops {
		if ops[i].Fresh {
			fresh++
		}
		if size += len(ops[i].Data); len(ops[i].Data) > 0 {
			e.content(ops[i].Data, ops[i].Seals)
		}
	}
	head := le.AppendUint32(le.AppendUint32(e.head(8 + 4*fresh)[:0], uint32(size)), uint32(fresh))
	for i := range ops {
		if ops[i].Fresh {
			head = le.AppendUint32(head, uint32(i))
		}
	}
	e.parts[at] = head
	return size + len(head), nil
}

// content adds data blocks to the frame, and reuses the checksums in their seals.
func (e *Encoder) content(data []byte, seals []record.Seal) {
	for len(e.sums) < len(e.parts) {
		e.sums = append(e.sums, nil)
	}
	e.sums = append(e.sums[:len(e.parts)], func(block int) uint32 { return seals[block].CRC })
	e.parts = append(e.parts, data)
}

// head allocates n bytes from the header buffer.
func (e *Encoder) head(n int) []byte {
	from := len(e.heads)
	e.heads = slices.Grow(e.heads, n)[:from+n]
	return e.heads[from : from+n : from+n]
}

// EncodeProbe returns the body of a probe frame.
func EncodeProbe(p consensus.Probe) []byte {
	b := make([]byte, 1, probeSize)
	if p.Response {
		b[0] = 1
	}
	return le.AppendUint64(le.AppendUint64(b, p.Term), p.Round)
}
