package session

import (
	"encoding/binary"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

const (
	savedTag    = 1<<31 | opWrite // in the place of a request's opcode
	savedDataAt = slotSize - maxRequest
)

// savedWrite is a write that has returned but is not committed, in a slot of the request file (FORMAT.md).
type savedWrite struct {
	savedHeader
	slot int
}

// savedHeader is the start of the slot of a savedWrite.
type savedHeader struct {
	Size, Tag      uint32
	Unique         uint64
	Ino            meta.Ino
	Handle, Offset uint64
	UID, GID       uint32
	Flags          uint32 // of remote.OpWrite
	Errno          uint32 // not 0 if the write has failed
}

func (w *savedWrite) request(data []byte) *remote.Request {
	return &remote.Request{Data: data, Op: remote.OpWrite, Unique: w.Unique, UID: w.UID, GID: w.GID,
		Ino: w.Ino, Offset: w.Offset, Flags: w.Flags}
}

// save stores a write in a free slot. The header is written last, because it marks the slot as used.
func (r *requests) save(w *savedWrite, data []byte) (err error) {
	if w.slot, err = r.slot(); err != nil {
		return err
	}
	if _, err := r.file.WriteAt(data, slotAt(w.slot)+savedDataAt); err != nil {
		return fmt.Errorf("FUSE request file: %w", err)
	}
	return r.saveHeader(w)
}

func (r *requests) saveHeader(w *savedWrite) error {
	header, err := binary.Append(nil, binary.LittleEndian, &w.savedHeader)
	if err == nil {
		_, err = r.file.WriteAt(header, slotAt(w.slot))
	}
	if err != nil {
		return fmt.Errorf("FUSE request file: %w", err)
	}
	return nil
}

// parseSaved returns the write in a slot that starts with head, and whether the slot has one.
func parseSaved(slot int, head []byte) (savedWrite, bool) {
	w := savedWrite{slot: slot}
	_, err := binary.Decode(head, binary.LittleEndian, &w.savedHeader)
	return w, err == nil && w.Tag == savedTag && w.Size <= maxRequest
}

func (r *requests) savedData(w *savedWrite) ([]byte, error) {
	data := make([]byte, w.Size)
	if _, err := r.file.ReadAt(data, slotAt(w.slot)+savedDataAt); err != nil {
		return nil, fmt.Errorf("FUSE request file: %w", err)
	}
	return data, nil
}
