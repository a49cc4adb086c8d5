// Package wire encodes and decodes the messages between the replicas of a group. FORMAT.md
// specifies the encoding. A frame is a one-way message, such as a Raft append with its records. A
// bulk request has a streamed response, such as a state transfer.
//
// The inputs are the messages of package consensus, the records that they refer to, and the
// volume's keys. The package uses no disk, network or clock, and never returns part of a malformed
// frame.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Kinds of frames. The numbers are part of the wire format; FORMAT.md specifies the bodies.
const (
	FrameRaft      uint8 = 1
	FramePropose   uint8 = 2
	FrameAck       uint8 = 3
	FrameReport    uint8 = 4
	FrameProbe     uint8 = 5
	FrameLinkCheck uint8 = 6
)

// messageBytes is the maximum size of the payloads in one frame, unless a single record is larger.
const messageBytes = 4 << 20

// maxRecord is the maximum size of one payload on the wire.
const maxRecord = record.MaxSize + 64

// ErrMessage means that a frame, request or response from a peer is malformed.
var ErrMessage = errors.New("malformed message")

var le = binary.LittleEndian

// Payload is a record in the form in which it is sent to peers.
type Payload struct {
	Record *record.Record
	// Sealed is the record without its content, as the owner encrypted it. A witness cannot decrypt
	// records, so on a witness Sealed is the whole record and Record has only the kind and name.
	Sealed []byte
}

// namesRecord reports whether an entry refers to a record, as opposed to being internal to Raft.
func namesRecord(e *pb.Entry) bool { return e.Type == pb.EntryNormal && len(e.Data) > 0 }

// malformed returns an error that wraps ErrMessage and describes the problem.
func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrMessage, fmt.Errorf(format, args...))
}
