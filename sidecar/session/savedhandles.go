package session

import (
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	handlesTag = 1<<31 | opOpen // in the place of a request's opcode
	// completeAt is the offset of the byte that is 1 while the slot has all handles.
	completeAt  = 16
	handleBytes = 16 // an inode and a file handle
)

// savedHandles keeps the open files of a shared mount in a slot of the request file (FORMAT.md). A successor could
// otherwise not refresh their maps. It is not safe for concurrent use, and a nil savedHandles saves nothing.
type savedHandles struct {
	slot    []byte         // mapped for the life of the process
	offsets map[uint64]int // of each handle in slot
	free    []int
	end     int // offset of the first entry that was never used
}

// openHandles maps the slot that a predecessor has left, or a new one. It returns nil if there is no request file.
func (r *requests) openHandles(isNewMount bool) (_ *savedHandles, err error) {
	if r.file == nil {
		return nil, nil
	}
	if r.handlesSlot == nil {
		r.handlesSlot = new(int)
		*r.handlesSlot, err = r.slot() // adopt has zeroed the free slots
	}
	h := &savedHandles{offsets: map[uint64]int{}, end: savedDataAt}
	if err == nil {
		h.slot, err = unix.Mmap(int(r.file.Fd()), slotAt(*r.handlesSlot), slotSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return nil, fmt.Errorf("FUSE request file: %w", err)
	}
	if binary.LittleEndian.PutUint32(h.slot[4:], handlesTag); isNewMount {
		h.slot[completeAt] = 1
	}
	return h, nil
}

// load returns the handles of each file, and whether they are all.
func (h *savedHandles) load() (opened map[meta.Ino][]uint64, complete bool) {
	le, opened := binary.LittleEndian, map[meta.Ino][]uint64{}
	if h == nil {
		return opened, false
	}
	for ; h.end < slotSize && le.Uint64(h.slot[h.end+8:]) != 0; h.end += handleBytes {
		if ino, handle := meta.Ino(le.Uint64(h.slot[h.end:])), le.Uint64(h.slot[h.end+8:]); ino == 0 {
			h.free = append(h.free, h.end)
		} else {
			opened[ino], h.offsets[handle] = append(opened[ino], handle), h.end
		}
	}
	return opened, h.slot[completeAt] == 1
}

// add writes the inode last, because that marks the entry as used.
func (h *savedHandles) add(ino meta.Ino, handle uint64) {
	if h == nil {
		return
	}
	at := h.end
	if n := len(h.free); n > 0 {
		at, h.free = h.free[n-1], h.free[:n-1]
	} else if at == slotSize {
		h.slot[completeAt] = 0
		return
	} else {
		h.end += handleBytes
	}
	binary.LittleEndian.PutUint64(h.slot[at+8:], handle)
	binary.LittleEndian.PutUint64(h.slot[at:], uint64(ino))
	h.offsets[handle] = at
}

func (h *savedHandles) remove(handle uint64) {
	if h == nil {
		return
	}
	if at, saved := h.offsets[handle]; saved {
		binary.LittleEndian.PutUint64(h.slot[at:], 0)
		h.free = append(h.free, at)
		delete(h.offsets, handle)
	}
}
