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
	aheadChunks = 8    // are fetched before a reader that goes through a file, side by side
	maxMarks    = 1024 // chunks that were read ahead and not reached
)

// readAhead finds readers that go through a file. A miss that begins where another one has ended opens a
// window; a read of a chunk that was fetched ahead moves it on.
type readAhead struct {
	queue chan chunkID

	mu     sync.Mutex
	ends   [32]position // of the last misses
	misses int
	window uint64
	marks  map[record.BlobID]chunkID
}

type position struct {
	ino   meta.Ino
	block uint64 // of the file
}

// missed returns what to fetch for a reader: whole frames, since the bucket sends no less.
func (r *readAhead) missed(id chunkID, first, n uint32, limit int64) meta.Bitmap {
	end := (first + n + pack.FrameBlocks - 1) / pack.FrameBlocks * pack.FrameBlocks
	first -= first % pack.FrameBlocks
	start := id.chunk * record.ChunkBlocks
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.window = aheadChunks; limit > 0 { // it must not leave again before it is read
		r.window = uint64(min(aheadChunks, newcomers(limit)/2/record.ChunkSize))
	}
	if slices.ContainsFunc(r.ends[:], func(p position) bool {
		return p.ino == id.ino && start+uint64(first) <= p.block && p.block < start+uint64(end)
	}) {
		end = record.ChunkBlocks
		for i := range r.window {
			r.ask(chunkID{id.ino, id.chunk + 1 + i})
		}
	}
	r.ends[r.misses%len(r.ends)] = position{id.ino, start + uint64(end)}
	r.misses++
	return meta.BitmapOf(first, end-first)
}

func (r *readAhead) ask(id chunkID) {
	select {
	case r.queue <- id:
	default:
	}
}

func (r *readAhead) mark(blob record.BlobID, id chunkID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.marks == nil || len(r.marks) == maxMarks {
		r.marks = map[record.BlobID]chunkID{}
	}
	r.marks[blob] = id
}

func (r *readAhead) reached(blob record.BlobID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id, ok := r.marks[blob]; ok {
		delete(r.marks, blob)
		r.ask(chunkID{id.ino, id.chunk + r.window})
	}
}

// runReadAhead fetches one chunk at a time. A reader that needs one that has failed meets the error itself.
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
	if _, fetching := t.chunks.held.Load(id); fetching {
		return nil
	}
	h, err := s.Holding(id.ino, id.chunk)
	if err != nil || t.cold(h).Count() == 0 {
		return err
	}
	t.throttle(ctx)
	t.ahead.mark(h.Blob, id)
	t.usage.touch(h.Blob)
	ctx, cancel := context.WithTimeout(ctx, t.patience)
	defer cancel()
	return t.cfg.Observe(ctx, "readahead", func(ctx context.Context) error {
		return t.bring(ctx, s, id, h.Blocks, false)
	})
}
