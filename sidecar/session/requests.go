package session

import (
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/sharedbuf"
)

const (
	slotSize = maxRequest + 4096 // the largest payload, plus the headroom that the kernel requires
	uniqueAt = 8                 // offset of unique in fuse_in_header
)

// requests allocates the buffers that FUSE requests are read into.
//
// If the kernel cannot resend requests (before Linux 6.9), the buffers are slots of a memory file
// that the holder keeps (FORMAT.md), so that a successor finds the requests that were pending when
// this process died. Otherwise, the buffers are private memory. A remote mount also
// has the file if it uses write-behind (savedwrite.go).
type requests struct {
	file        *os.File     // the request file; may be nil
	resends     bool         // the kernel can resend requests, so the file has only saved writes
	saved       []savedWrite // the writes that adopt has found
	handlesSlot *int         // the slot of savedHandles, or nil
	pageSize    int          // the kernel's page size, in bytes
	// largeAsides replaces asideLimit for large requests. It is lower if memory is short.
	largeAsides int64

	mu    sync.Mutex
	slots int   // number of slots in the file
	free  []int // unused slots

	asides, asideBytes atomic.Int64 // number and total size of requests that are set aside
}

// buffer holds one request. All its pages are faulted in beforehand. If the kernel had to fault in
// a page while copying a request to a process that is being killed, it would fail the request, and
// the application would see EIO instead of a pause. (Measured: one failure in a few hundred kills
// with a heap buffer, none in 2,000 with a prefaulted one.)
type buffer struct {
	b      []byte
	slot   int               // slot in the request file, or -1
	aside  bool              // b is a heap copy of the request, which is also in the slot if there is one
	memory *sharedbuf.Buffer // holds that copy until the request is complete; may be nil
}

// asideLimit and asideCount limit the total size and the number of requests that are set aside.
// Beyond these limits, blocked requests keep their workers. In the request file, each request also
// occupies at least one page, and asidePageLimit limits the total size of those pages.
const (
	asideLimit     = 8 << 20
	asideCount     = 8192
	asidePageLimit = 32 << 20
)

// inFile reports whether pending requests are kept in the request file.
func (r *requests) inFile() bool { return r.file != nil && !r.resends }

// buffer allocates a buffer that is large enough for any request.
func (r *requests) buffer() (buffer, error) {
	if !r.inFile() {
		b, err := newBuffer(slotSize)
		return buffer{b: b, slot: -1}, err
	}
	slot, err := r.slot()
	if err != nil {
		return buffer{}, err
	}
	return r.open(slot)
}

// slot returns a free slot of the request file, growing the file if necessary.
func (r *requests) slot() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.free); n > 0 {
		slot := r.free[n-1]
		r.free = r.free[:n-1]
		return slot, nil
	}
	slot := r.slots
	for !r.usable(slot) {
		slot++
	}
	if err := r.file.Truncate(slotAt(slot + 1)); err != nil {
		return 0, fmt.Errorf("FUSE request file: %w", err)
	}
	r.slots = slot + 1
	return slot, nil
}

// open maps a slot of the request file into memory.
func (r *requests) open(slot int) (buffer, error) {
	b, err := unix.Mmap(int(r.file.Fd()), slotAt(slot), slotSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return buffer{}, fmt.Errorf("FUSE request file: %w", err)
	}
	for i := 0; i < len(b); i += r.pageSize { // MAP_POPULATE prefaults shared mappings only for reading
		atomic.AddUint32((*uint32)(unsafe.Pointer(&b[i])), 0)
	}
	return buffer{b: b, slot: slot}, nil
}

// full reports whether setting aside a request of this size would exceed a limit.
func (r *requests) full(size int) bool {
	if r.inFile() && r.asides.Load()*int64(r.pageSize) >= asidePageLimit {
		return true
	}
	if size >= largeRequest && r.asideBytes.Load()+int64(size) > r.largeAsides {
		return true
	}
	return r.asides.Load() >= asideCount || r.asideBytes.Load()+int64(size) > asideLimit
}

// setAside copies a request out of the buffer that it was read into.
func (r *requests) setAside(request []byte) (buffer, error) {
	b := buffer{slot: -1, aside: true}
	b.b, b.memory = sharedbuf.Get(len(request))
	copy(b.b, request)
	if r.inFile() {
		var err error
		if b.slot, err = r.slot(); err != nil {
			return buffer{}, err
		}
		// Write the header with the unique ID last, because it marks the slot as holding a request.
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

// load reads a request that a previous process left in the request file.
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

// complete marks the request in b as no longer pending, so that a successor does not serve it.
func (r *requests) complete(b *buffer) {
	if !b.aside {
		binary.LittleEndian.PutUint64(b.b[uniqueAt:], 0)
		return
	}
	r.count(b, -1)
	b.memory.Release()
	if b.slot >= 0 {
		_ = r.empty(b.slot) // on failure, a successor learns from the kernel that the request is done
	}
}

// newBuffer allocates memory whose pages are all faulted in.
func newBuffer(size int) ([]byte, error) { return mapBuffer(size, unix.MAP_POPULATE) }

// mapBuffer allocates memory outside the Go heap, with additional flags for mmap.
func mapBuffer(size, flags int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|flags)
	if err != nil {
		return nil, fmt.Errorf("allocate FUSE request buffer: %w", err)
	}
	return b, nil
}

// freeBuffer frees memory from newBuffer. Munmap fails only for memory that Mmap did not return.
func freeBuffer(b []byte) { _ = unix.Munmap(b) }
