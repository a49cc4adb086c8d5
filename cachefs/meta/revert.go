package meta

import (
	"encoding/binary"
	"errors"
)

// Hidden attributes of the root directory that record reverts.
const (
	// XattrRevert holds a RevertMarker while the volume is between its old state and a snapshot.
	XattrRevert = "remora.revert"
	// XattrReverted holds the ID of the last revert that was completed.
	XattrReverted = "remora.reverted"
)

// ErrReverting means that a state must not be used, because it is partly reverted.
var ErrReverting = errors.New("the volume is partly reverted to a snapshot")

// CheckNotReverting returns ErrReverting if the state that get reads has a RevertMarker.
func CheckNotReverting(get func(key []byte) ([]byte, bool, error)) error {
	_, found, err := get(XattrKey(Root, XattrRevert))
	if err == nil && found {
		return ErrReverting
	}
	return err
}

// RevertMarker is the progress of an unfinished revert.
type RevertMarker struct {
	ID   string
	Pass uint8
	Next []byte // the first key that the pass has not reverted; empty at its start
}

// Append appends the encoding of the marker to b.
func (m *RevertMarker) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint16(append(b, m.Pass), uint16(len(m.ID)))
	return append(append(b, m.ID...), m.Next...)
}

// DecodeRevertMarker decodes the output of RevertMarker.Append. The result shares memory with b.
func DecodeRevertMarker(b []byte) (RevertMarker, error) {
	if len(b) < 3 || len(b) < 3+int(binary.LittleEndian.Uint16(b[1:])) {
		return RevertMarker{}, malformed("revert marker", b)
	}
	end := 3 + int(binary.LittleEndian.Uint16(b[1:]))
	return RevertMarker{ID: string(b[3:end]), Pass: b[0], Next: b[end:]}, nil
}

// NameRange returns the key range of all inodes, inline data and directory entries.
func NameRange() (lower, upper []byte) { return []byte{prefixInode}, []byte{prefixChunk} }

// AttributeRange returns the key range of all orphan markers and extended attributes.
func AttributeRange() (lower, upper []byte) { return []byte{prefixOrphan}, []byte{prefixSystem} }
