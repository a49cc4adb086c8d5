package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// Kinds of bulk requests. The kind is the first byte of the request.
const (
	BulkState    = 1 // a state transfer: the replicated metadata at one index
	BulkContent  = 2 // blocks of a chunk
	BulkDigest   = 3 // the digest at an index
	BulkScrub    = 4 // run a scrub now
	BulkPosition = 5 // the Raft state that a witness needs to restart its log
	BulkLog      = 6 // the log that a witness retains
	BulkHot      = 7 // the chunks that applications use frequently

	BulkFootprint = 8  // the disk space that the replica uses
	BulkRetained  = 9  // the log that a leader has retained
	BulkContents  = 10 // blocks of many chunks
	BulkEvicted   = 11 // the seals of the evicted blocks of many chunks
	BulkLastIndex = 12 // the last index in the log
	BulkOrigin    = 13 // the snapshot that the volume is being restored from
	BulkPresent   = 14 // which blocks of many chunks the replica has
	BulkAccepted  = 15 // the acceptance state at the commit index
	BulkBlocks    = 16 // stored blocks, for a read by an application
)

// Status codes in the first byte of the response to BulkContent.
const (
	ContentHere   = 0
	ContentBehind = 1
	ContentGone   = 2
)

// Status codes in the first byte of the response to BulkDigest.
const (
	DigestHere       = 0
	DigestPassed     = 1
	DigestIncomplete = 2
	DigestAhead      = 3
)

// Request encodes a bulk request whose arguments are integers.
func Request(kind byte, args ...uint64) []byte {
	b := []byte{kind}
	for _, arg := range args {
		b = le.AppendUint64(b, arg)
	}
	return b
}

// ScanRequest decodes the arguments of a request that Request encoded.
func ScanRequest(request []byte, args ...*uint64) error {
	if len(request) != 1+8*len(args) {
		return malformed("bulk request has %d bytes, expected %d", len(request), 1+8*len(args))
	}
	for i, arg := range args {
		*arg = le.Uint64(request[1+8*i:])
	}
	return nil
}

// EncodeStateHeader encodes the header of a state transfer.
func EncodeStateHeader(state consensus.State) ([]byte, error) {
	b, err := state.Members.Marshal()
	if err != nil {
		return nil, err
	}
	head := le.AppendUint32(le.AppendUint64(nil, state.Term), uint32(len(b)))
	head = le.AppendUint32(append(head, b...), uint32(len(state.Terms)))
	for _, t := range state.Terms {
		head = le.AppendUint64(le.AppendUint64(head, t.Index), t.Term)
	}
	return head, nil
}

// ReadStateHeader reads the header of a state transfer. It leaves Index and Acceptance unset; they
// come from the store snapshot that follows the header.
func ReadStateHeader(r io.Reader) (consensus.State, error) {
	read := func(n uint32) ([]byte, error) {
		if n > 64<<10 {
			return nil, malformed("state transfer header field of %d bytes exceeds 64 KiB", n)
		}
		b := make([]byte, n)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, fmt.Errorf("read state transfer header: %w", err)
		}
		return b, nil
	}
	head, err := read(12)
	if err != nil {
		return consensus.State{}, err
	}
	s := consensus.State{Term: le.Uint64(head), Members: &pb.ConfState{}}
	b, err := read(le.Uint32(head[8:]))
	if err == nil {
		err = s.Members.Unmarshal(b)
	}
	if err != nil {
		return s, err
	}
	if b, err = read(4); err != nil {
		return s, err
	}
	n := le.Uint32(b)
	if n > 4<<10 {
		return s, malformed("state transfer header lists %d terms, more than the limit of 4096", n)
	}
	if b, err = read(16 * n); err != nil {
		return s, err
	}
	for ; len(b) > 0; b = b[16:] {
		s.Terms = append(s.Terms, consensus.TermStart{Index: le.Uint64(b), Term: le.Uint64(b[8:])})
	}
	return s, nil
}

// EncodePosition encodes the response to BulkPosition.
func EncodePosition(state consensus.State) ([]byte, error) {
	head, err := EncodeStateHeader(state)
	if err != nil {
		return nil, err
	}
	return state.Acceptance.Append(le.AppendUint64(head, state.Index)), nil
}

// ReadPosition reads the response to BulkPosition.
func ReadPosition(r io.Reader) (consensus.State, error) {
	state, err := ReadStateHeader(r)
	if err != nil {
		return state, err
	}
	b := make([]byte, 8+record.AcceptanceSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return state, fmt.Errorf("read log position: %w", err)
	}
	state.Index = le.Uint64(b)
	state.Acceptance, err = record.DecodeAcceptance(b[8:])
	return state, err
}

const (
	logBatch   = 1 << 20 // bytes of records after which a log message is ended
	logMessage = 8 << 20 // maximum size of a log message that is accepted
)

// LogMessage encodes the next message of the response to BulkLog. The message contains the first n
// entries of m.
func (e *Encoder) LogMessage(m pb.Message, records Source) (b []byte, n int, err error) {
	return e.AppendLogMessage(nil, m, records)
}

// AppendLogMessage is like LogMessage, but appends the message to b.
func (e *Encoder) AppendLogMessage(b []byte, m pb.Message, records Source) (_ []byte, n int, err error) {
	e.Reset()
	defer e.Reset()
	total := 0
	for ; n < len(m.Entries) && total < logBatch; n++ {
		size, err := e.entry(&m.Entries[n], records)
		if err != nil {
			return nil, 0, err
		}
		total += size
	}
	m.Entries = m.Entries[:n]
	if err := e.message(&m); err != nil {
		return nil, 0, err
	}
	size := len(e.parts[0]) + total
	b = le.AppendUint32(slices.Grow(b, 4+size), uint32(size))
	for _, part := range e.parts {
		b = append(b, part...)
	}
	return b, n, nil
}

// ReadLogMessage reads one log message and returns it as the body of a FrameRaft. It returns io.EOF
// at the end of the response.
func ReadLogMessage(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, le, &size); err != nil {
		return nil, err
	}
	if size > logMessage {
		return nil, malformed("log message of %d bytes exceeds 8 MiB", size)
	}
	body := make([]byte, size)
	_, err := io.ReadFull(r, body)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}
