package cold

import (
	"context"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	aheadChunks = 8    // chunks prefetched concurrently ahead of a sequential reader
	maxMarks    = 1024 // maximum number of prefetched chunks tracked until they are read
)

// readAhead detects sequential readers. A miss that starts where an earlier miss ended opens a
// prefetch window, and reading a prefetched chunk advances the window.
type readAhead struct {
	queue    chan chunkID
	passed   chan passedChunk
	streamed streamed

	mu     sync.Mutex
	ends   [32]position // end positions of recent misses
	misses int
	window uint64
	marks  map[record.BlobID]*mark
	last   passedChunk // kept until the next chunk is passed, as its last block may be read in pieces
}

// mark tracks the reads of a prefetched chunk.
type mark struct {
	chunkID
	unread  meta.Bitmap
	missed  meta.Bitmap // blocks that overtook has already reported
	reached bool
}

type position struct {
	ino   meta.Ino
	block uint64 // block number within the file
}

// missed records a reader's miss and returns the blocks to fetch. It rounds to whole frames, which
// are the smallest unit of download.
func (r *readAhead) missed(id chunkID, first, n uint32, limit int64) meta.Bitmap {
	end := (first + n + pack.FrameBlocks - 1) / pack.FrameBlocks * pack.FrameBlocks
	first -= first % pack.FrameBlocks
	start := id.chunk * record.ChunkBlocks
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.window = aheadChunks; limit > 0 { // prefetched data must not be evicted before it is read
		r.window = uint64(min(aheadChunks, protectedBytes(limit)/2/record.ChunkSize))
	}
	if slices.ContainsFunc(r.ends[:], func(p position) bool {
		return p.ino == id.ino && start+uint64(first) <= p.block && p.block < start+uint64(end)
	}) {
		end = record.ChunkBlocks
		for i := range r.window {
			r.enqueue(chunkID{id.ino, id.chunk + 1 + i})
		}
	}
	r.ends[r.misses%len(r.ends)] = position{id.ino, start + uint64(end)}
	r.misses++
	return meta.BitmapOf(first, end-first)
}

func (r *readAhead) enqueue(id chunkID) {
	select {
	case r.queue <- id:
	default:
	}
}

func (r *readAhead) mark(w store.Want) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.marks == nil || len(r.marks) == maxMarks {
		r.marks = map[record.BlobID]*mark{}
	}
	r.marks[w.Blob] = &mark{chunkID: chunkID{w.Ino, w.Chunk}, unread: w.Blocks}
}

// overtook reports, once per miss, whether read-ahead has fetched the blocks since a reader missed
// them. Without this, the blocks would be suspected of corruption and checked on disk.
func (r *readAhead) overtook(blob record.BlobID, blocks meta.Bitmap) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.marks[blob]
	if m == nil || blocks.And(m.unread).Without(m.missed).Count() == 0 {
		return false
	}
	m.missed = m.missed.Or(blocks)
	return true
}

func (r *readAhead) unmark(blob record.BlobID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.marks, blob)
}

func (r *readAhead) read(blob record.BlobID, blocks meta.Bitmap) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.marks[blob]
	if m == nil {
		return
	}
	if !m.reached {
		r.enqueue(chunkID{m.ino, m.chunk + r.window})
	}
	if m.reached, m.unread = true, m.unread.Without(blocks); !m.unread.IsZero() {
		return
	}
	delete(r.marks, blob)
	select {
	case r.passed <- r.last:
	default:
	}
	r.last = passedChunk{m.chunkID, blob}
}

// runReadAhead prefetches one chunk at a time. It ignores errors, because a reader that needs the
// chunk repeats the fetch.
func (t *Tier) runReadAhead(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-t.ahead.queue:
			_ = t.withStore(ctx, func(ctx context.Context, s *store.Store) error { return t.prefetch(ctx, s, id) })
		}
	}
}

func (t *Tier) prefetch(ctx context.Context, s *store.Store, id chunkID) error {
	if t.ahead.streamed.has(id) {
		return nil
	}
	h, err := s.Evictor.Holding(id.ino, id.chunk)
	if err != nil || t.cold(h).Count() == 0 {
		return err
	}
	t.ahead.mark(h.Want)
	if _, fetching := t.chunks.held.Load(id); fetching {
		return nil
	}
	t.throttle(ctx)
	t.usage.touch(h.Blob)
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.cfg.Observe(ctx, "readahead", func(ctx context.Context) error {
		if limit := t.limitReached(record.ChunkSize); limit > 0 && !t.usage.reread(h.Blob) {
			if done, err := t.stream(ctx, id, h); done || err != nil && !isLost(err) {
				return err
			}
		}
		return t.download(ctx, s, id, h.Blocks, false)
	})
}

func (a *readAhead) init() {
	a.queue, a.passed = make(chan chunkID, 4*aheadChunks), make(chan passedChunk, 4*aheadChunks)
	a.streamed.init()
}
