package diskload

import (
	"math/bits"
	"sync"
)

const (
	pageBytes = 4096
	// minBacklog is the amount of dirty data that stays in the page cache, where rewrites are merged.
	minBacklog = 4 << 20
	// backlogPieces is the number of pieces into which a large backlog is divided. The pieces thus grow
	// until the writeback keeps up with the writer.
	backlogPieces = 32
)

// The pages of one piece must fit into the bitmap of Writeback.dirty.
const _ uint32 = 1 << (PieceBytes/pageBytes - 1)

// Writeback writes the dirty pages of a file steadily, oldest first, so that the next sync does not send
// them to the disk in one burst. It is safe for concurrent use. A nil *Writeback does nothing.
type Writeback struct {
	flush func(...Range)

	mu       sync.Mutex
	stopped  *sync.Cond       // signaled when running is cleared
	dirty    map[int64]uint32 // a bitmap of the dirty pages in each region of PieceBytes
	order    []int64          // the keys of dirty, oldest first
	backlog  int64            // bytes in dirty
	draining int64            // the backlog when Drain was called; otherwise 0
	running  bool
}

// NewWriteback returns a Writeback that calls flush, such as Flusher.Flush, for one piece at a time.
func NewWriteback(flush func(...Range)) *Writeback {
	w := &Writeback{flush: flush, dirty: map[int64]uint32{}}
	w.stopped = sync.NewCond(&w.mu)
	return w
}

// Add records a write to the page cache. It does not block.
func (w *Writeback) Add(r Range) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for off := r.Off; off < r.Off+r.Len; off += pageBytes {
		region, page := off/PieceBytes, uint32(1)<<(off%PieceBytes/pageBytes)
		pages := w.dirty[region]
		if pages == 0 {
			w.order = append(w.order, region)
		}
		if pages&page == 0 {
			w.dirty[region], w.backlog = pages|page, w.backlog+pageBytes
		}
	}
	w.start()
}

// Drain returns when the backlog has been written.
func (w *Writeback) Drain() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.draining = w.backlog
	for w.start(); w.running; {
		w.stopped.Wait()
	}
	w.draining = 0
}

// Discard leaves the backlog to the kernel, and waits for the piece in flight.
func (w *Writeback) Discard() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.dirty)
	for w.order, w.backlog = nil, 0; w.running; {
		w.stopped.Wait()
	}
}

func (w *Writeback) due() bool { return w.backlog > minBacklog || w.backlog > 0 && w.draining > 0 }

func (w *Writeback) start() {
	if !w.running && w.due() {
		w.running = true
		go w.run() // Drain and Discard wait for it
	}
}

func (w *Writeback) run() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.due() {
		piece := w.take(max(PieceBytes, max(w.backlog, w.draining)/backlogPieces))
		w.mu.Unlock()
		w.flush(piece...)
		w.mu.Lock()
	}
	w.running = false
	w.stopped.Broadcast()
}

// take removes the oldest regions that have at most limit dirty bytes together.
func (w *Writeback) take(limit int64) (piece []Range) {
	for ; len(w.order) > 0; w.order = w.order[1:] {
		region := w.order[0]
		bytes := int64(bits.OnesCount32(w.dirty[region])) * pageBytes
		if limit -= bytes; limit < 0 {
			break
		}
		delete(w.dirty, region)
		w.backlog -= bytes
		piece = append(piece, Range{region * PieceBytes, PieceBytes})
	}
	return piece
}
