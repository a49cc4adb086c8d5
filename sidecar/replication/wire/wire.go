// Package wire turns what the replicas of a group send each other into bytes, and back. FORMAT.md has the
// fields.
//
// It takes messages of package consensus, the records that they name, and the volume's keys. It never touches
// a disk, the network or a clock, and never returns a part of a frame that is malformed.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// The kinds of frames between the replicas of a group. The numbers are on the wire; FORMAT.md has their
// bodies.
const (
	FrameRaft    uint8 = 1
	FramePropose uint8 = 2
	FrameAck     uint8 = 3
	FrameReport  uint8 = 4
)

// messageBytes of payloads go into one frame, unless a single record is larger.
const messageBytes = 4 << 20

// maxRecord is the longest payload on the wire.
const maxRecord = record.MaxSize + 64

// ErrMessage: a frame of a peer is not a message.
var ErrMessage = errors.New("malformed message")

var le = binary.LittleEndian

// Payload is a record as it travels.
type Payload struct {
	Record *record.Record
	// Sealed is the record without its content, as the owner sealed it. A witness cannot open records: there
	// Sealed is all of it, and Record has only kind and name.
	Sealed []byte
}

// namesRecord tells whether an entry is none of Raft's own.
func namesRecord(e *pb.Entry) bool { return e.Type == pb.EntryNormal && len(e.Data) > 0 }

// malformed is an ErrMessage that says what is wrong.
func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrMessage, fmt.Errorf(format, args...))
}
