package session

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	pageSize = 4096
	slotSize = maxRequest + pageSize // content, and what the kernel wants to have beside it
	uniqueAt = 8                     // of a request's header (fuse_in_header)
)

// requests are the buffers that requests are read into.
//
// Where the kernel cannot send a request again (before Linux 6.9), they lie in a file in memory that the holder keeps (FORMAT.md): what a
// process had read and not answered when it died is there for the next one. Else they are this process's alone.
type requests struct {
	file *os.File // nil: the kernel sends again what was not answered

	mu    sync.Mutex
	slots int   // that the file has
	free  []int // of them

	asides, asideBytes atomic.Int64 // of requests that are set aside
}

// buffer holds one request. Its pages are all there: the kernel copies requests into them, and if it had to fault a page in while this
// process is being killed, it would give the request up, and the application would see EIO instead of a pause (tried: 1 in some hundred
// kills with a buffer of the heap, none in 2,000 with this).
type buffer struct {
	b     []byte
	slot  int  // in the file; -1: in none
	aside bool // b is a copy of the heap, of what is in the slot if there is one
}

// asideLimit bounds the bytes of requests that are set aside, and asideCount how many there are. When there are more, workers wait.
const (
	asideLimit = 16 << 20
	asideCount = 8192
)

// buffer makes a buffer that any request fits into.
func (r *requests) buffer() (buffer, error) {
	if r.file == nil {
		b, err := newBuffer(slotSize)
		return buffer{b: b, slot: -1}, err
	}
	slot, err := r.slot()
	if err != nil {
		return buffer{}, err
	}
	return r.open(slot)
}

// slot finds a slot that is free.
func (r *requests) slot() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.free); n > 0 {
		slot := r.free[n-1]
		r.free = r.free[:n-1]
		return slot, nil
	}
	if err := r.file.Truncate(slotAt(r.slots + 1)); err != nil {
		return 0, fmt.Errorf("FUSE request file: %w", err)
	}
	r.slots++
	return r.slots - 1, nil
}

// open maps a slot of the file.
func (r *requests) open(slot int) (buffer, error) {
	b, err := unix.Mmap(int(r.file.Fd()), slotAt(slot), slotSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return buffer{}, fmt.Errorf("FUSE request file: %w", err)
	}
	for i := 0; i < len(b); i += pageSize { // MAP_POPULATE only reads what is shared
		atomic.AddUint32((*uint32)(unsafe.Pointer(&b[i])), 0)
	}
	return buffer{b: b, slot: slot}, nil
}

// full tells that a request of that size must not be set aside because others wait for the log.
func (r *requests) full(size int) bool {
	return r.asides.Load() >= asideCount || r.asideBytes.Load()+int64(size) > asideLimit
}

// setAside copies a request out of the buffer that it was read into.
func (r *requests) setAside(request []byte) (buffer, error) {
	b := buffer{b: bytes.Clone(request), slot: -1, aside: true}
	if r.file != nil {
		var err error
		if b.slot, err = r.slot(); err != nil {
			return buffer{}, err
		}
		// The unique comes last: without it there is no request.
		if _, err = r.file.WriteAt(request[uniqueAt+8:], slotAt(b.slot)+uniqueAt+8); err == nil {
			_, err = r.file.WriteAt(request[:uniqueAt+8], slotAt(b.slot))
		}
		if err != nil {
			return buffer{}, fmt.Errorf("FUSE request file: %w", err)
		}
	}
	r.count(&b, 1)
	return b, nil
}

// load reads a slot of an earlier process.
func (r *requests) load(l leftover) (buffer, error) {
	b := buffer{b: make([]byte, l.size), slot: l.slot, aside: true}
	if _, err := r.file.ReadAt(b.b, slotAt(l.slot)); err != nil {
		return buffer{}, fmt.Errorf("FUSE request file: %w", err)
	}
	r.count(&b, 1)
	return b, nil
}

func (r *requests) count(b *buffer, n int64) {
	r.asides.Add(n)
	r.asideBytes.Add(n * int64(len(b.b)))
}

// answered notes that nobody waits for the request any more.
func (r *requests) complete(b *buffer) {
	if !b.aside {
		binary.LittleEndian.PutUint64(b.b[uniqueAt:], 0)
		return
	}
	r.count(b, -1)
	if b.slot >= 0 {
		_ = r.empty(b.slot) // if it stays, the kernel will tell the next process that nobody waits for it
	}
}

// newBuffer makes memory whose pages are all there.
func newBuffer(size int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("allocate FUSE request buffer: %w", err)
	}
	return b, nil
}

func freeBuffer(b []byte) { _ = unix.Munmap(b) } // fails only for what Mmap did not give
