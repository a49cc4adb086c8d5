package session

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// To learn whether a mapped file was modified, a GETATTR first retrieves a few of its cached pages
// (FUSE_NOTIFY_RETRIEVE), which leaves them in the cache. Forcing their writeback would be unsafe,
// because it drops the pages without the inode lock. A page could then be read again between the
// time at which a write(2) has changed it and the time at which that write is served.
const (
	// retrieveTimeout limits the wait for the pages, which normally takes microseconds.
	retrieveTimeout = time.Second
	// firstRetrieval is above the IDs of the kernel's own requests.
	firstRetrieval = 1 << 62
	// retrieveInSize is the size of fuse_notify_retrieve_in, which precedes the pages.
	retrieveInSize = 40
)

// retrievals holds the requests for cached pages that the kernel has not responded to.
type retrievals struct {
	mu    sync.Mutex
	count uint64
	waits map[uint64]chan struct{}
}

func (r *retrievals) begin() (id uint64, ended <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waits == nil {
		r.waits = map[uint64]chan struct{}{}
	}
	r.count++
	id = firstRetrieval + 2*r.count // bit 0 marks an INTERRUPT
	r.waits[id] = make(chan struct{})
	return id, r.waits[id]
}

func (r *retrievals) end(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait, ok := r.waits[id]; ok {
		close(wait)
		delete(r.waits, id)
	}
}

// inspect has cachefs compare the cached pages of a range with the stored content. No pool worker
// may call it, because the pages arrive as a request.
func (s *Session) inspect(p pages) {
	id, ended := s.retrievals.begin()
	defer s.retrievals.end(id)
	var out []byte // fuse_notify_retrieve_out
	for _, field := range []uint64{id, p.node, p.from, p.to - p.from} {
		out = binary.LittleEndian.AppendUint64(out, field)
	}
	if s.notify(notifyRetrieve, out) != nil {
		return
	}
	select {
	case <-ended:
	case <-s.done:
	case <-time.After(retrieveTimeout):
	}
}

// receivePages serves the request with which the kernel responds to inspect.
func (w *worker) receivePages(node, id uint64) {
	if body := w.in.b[inHeaderSize:w.size]; len(body) > retrieveInSize {
		w.fs.CompareCached(meta.Ino(node), binary.LittleEndian.Uint64(body[8:]), body[retrieveInSize:])
	}
	w.s.retrievals.end(id)
}
