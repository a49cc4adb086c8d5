package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// fileMagic is the magic number at the start of a request file.
const fileMagic = "RMRREQS1"

// slotAt returns the offset of a slot in the request file.
func slotAt(slot int) int64 { return pageSize + int64(slot)*slotSize }

// newRequestsFile creates a request file with no slots.
func newRequestsFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("remora-requests", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	f := os.NewFile(uintptr(fd), "remora-requests")
	head := binary.LittleEndian.AppendUint32([]byte(fileMagic), slotSize)
	if _, err := f.WriteAt(append(head, make([]byte, pageSize-len(head))...), 0); err != nil {
		return nil, errors.Join(fmt.Errorf("FUSE request file: %w", err), f.Close())
	}
	return f, nil
}

// leftover is a pending request that a previous process left in the request file.
type leftover struct {
	slot, size int
	opcode     uint32
}

// adopt takes over the request file of a previous process and returns the requests that are still
// pending, without duplicates. It frees the memory of all other slots.
func (r *requests) adopt(f *os.File, awaited func(unique uint64) bool) ([]leftover, error) {
	slots, err := countSlots(f)
	if err != nil {
		return nil, err
	}
	r.file, r.slots = f, slots
	var found []leftover
	seen := map[uint64]bool{}
	for slot := range slots {
		head := make([]byte, inHeaderSize)
		if _, err := f.ReadAt(head, slotAt(slot)); err != nil {
			return nil, fmt.Errorf("FUSE request file: %w", err)
		}
		size, unique := parseSlot(head)
		if size > 0 && !seen[unique] && awaited(unique) {
			seen[unique] = true
			found = append(found, leftover{slot, size, opcode(head)})
			continue
		}
		if err := r.empty(slot); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// empty frees a slot and its memory.
func (r *requests) empty(slot int) error {
	if err := unix.Fallocate(int(r.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, slotAt(slot), slotSize); err != nil {
		return fmt.Errorf("FUSE request file: %w", err)
	}
	r.mu.Lock()
	r.free = append(r.free, slot)
	r.mu.Unlock()
	return nil
}

func countSlots(f *os.File) (int, error) {
	head := make([]byte, len(fileMagic)+4)
	if _, err := f.ReadAt(head, 0); err != nil {
		return 0, fmt.Errorf("FUSE request file: %w", err)
	}
	size := binary.LittleEndian.Uint32(head[len(fileMagic):])
	if !bytes.HasPrefix(head, []byte(fileMagic)) || size != slotSize {
		return 0, fmt.Errorf("FUSE request file: unsupported header %q; expected %s with slots of %d bytes",
			head, fileMagic, slotSize)
	}
	info, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("FUSE request file: %w", err)
	}
	return int((info.Size() - pageSize) / slotSize), nil
}

// parseSlot returns the length and unique ID of the request in a slot that starts with head, or
// zeros if the slot is empty.
func parseSlot(head []byte) (size int, unique uint64) {
	size, unique = int(binary.LittleEndian.Uint32(head)), binary.LittleEndian.Uint64(head[uniqueAt:])
	if unique == 0 || size < inHeaderSize || size > slotSize {
		return 0, 0
	}
	return size, unique
}
