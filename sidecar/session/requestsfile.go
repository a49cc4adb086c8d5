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

// fileHeaderSize is the offset of the first slot, whatever the kernel's page size.
const fileHeaderSize = 4096

// slotAt returns the offset of a slot in the request file.
func slotAt(slot int) int64 { return fileHeaderSize + int64(slot)*slotSize }

// usable reports whether a slot starts at a page boundary, which mmap requires. With pages larger
// than 4 KiB, the other slots remain holes in the file and need no memory.
func (r *requests) usable(slot int) bool { return slotAt(slot)%int64(r.pageSize) == 0 }

// newRequestsFile creates a request file with no slots.
func newRequestsFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("remora-requests", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	f := os.NewFile(uintptr(fd), "remora-requests")
	head := binary.LittleEndian.AppendUint32([]byte(fileMagic), slotSize)
	if _, err := f.WriteAt(append(head, make([]byte, fileHeaderSize-len(head))...), 0); err != nil {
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
// pending, without duplicates. It keeps the saved writes, and frees the memory of all other slots.
func (r *requests) adopt(f *os.File, awaited func(unique uint64) bool) ([]leftover, error) {
	slots, err := countSlots(f)
	if err != nil {
		return nil, err
	}
	r.file, r.slots = f, slots
	var found []leftover
	seen := map[uint64]bool{}
	for slot := range slots {
		if !r.usable(slot) {
			continue
		}
		head := make([]byte, binary.Size(savedHeader{}))
		if _, err := f.ReadAt(head, slotAt(slot)); err != nil {
			return nil, fmt.Errorf("FUSE request file: %w", err)
		}
		if w, ok := parseSaved(slot, head); ok {
			r.saved = append(r.saved, w)
			continue
		} else if opcode(head) == handlesTag {
			r.handlesSlot = &slot
			continue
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
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	// Only whole pages are freed. If the slot ends inside a page, the next slot is not usable.
	size := (slotSize + r.pageSize - 1) / r.pageSize * r.pageSize
	if err := unix.Fallocate(int(r.file.Fd()), punch, slotAt(slot), int64(size)); err != nil {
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
	return int((info.Size() - fileHeaderSize) / slotSize), nil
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
