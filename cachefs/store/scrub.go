package store

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Scrub reads all content that is here, from the disk itself (Cached says where that cannot be), compares every block with its seal, and calls found for each chunk
// with bad blocks: they can be asked of a peer as they are. It goes on from a cursor (nil: from the start), reads at most rate bytes a
// second (0: as fast as it can), and returns the cursor at which it ended: nil at the end of the volume. found may end it with an error.
func (s *Store) Scrub(ctx context.Context, from Cursor, rate int64, found func(Want) error) (next Cursor, err error) {
	pace := pacer{rate: rate, start: time.Now()}
	for next = from; ; {
		page, _, err := s.db.pageOfChunks(ctx, next, scrubPage, allBlocks)
		if err != nil {
			return next, err
		}
		for i := range page {
			if err := s.scrub(ctx, &page[i], &pace, found); err != nil {
				return next, err
			}
			next = meta.ChunkKey(page[i].Ino, page[i].Chunk)
		}
		if len(page) < scrubPage {
			return nil, nil
		}
	}
}

// scrubPage chunks are listed at once: an iterator that is open for long keeps files that Pebble does not need.
const scrubPage = 256

func allBlocks(w *Want) (meta.Bitmap, error) { return w.Blocks, nil }

func (s *Store) scrub(ctx context.Context, w *Want, pace *pacer, found func(Want) error) error {
	bytes, suspect, err := s.suspect(w)
	if err != nil {
		return err
	}
	if suspect {
		if err := s.confirmCorrupt(w, found); err != nil {
			return err
		}
	}
	s.counts.scrubbed.Add(bytes)
	return pace.wait(ctx, bytes)
}

// suspect reads what the disk has of a chunk, and tells whether a block does not fit its seal: it is bad, or has just changed.
func (s *Store) suspect(w *Want) (bytes int64, suspect bool, err error) {
	s.blobs.mu.Lock()
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	if err != nil || b == nil {
		s.blobs.mu.Unlock()
		return 0, false, err
	}
	slot, blocks := b.slot, list(w.Blocks.And(b.resident()))
	seals := make([]record.Seal, len(blocks))
	for i, block := range blocks {
		if sl := b.seal(block); sl != nil {
			seals[i] = *sl
		}
	}
	s.blobs.mu.Unlock()
	buf := make([]byte, record.ChunkSize)
	for i := 0; i < len(blocks); {
		n := 1
		for i+n < len(blocks) && blocks[i+n] == blocks[i]+uint32(n) {
			n++
		}
		run := buf[:n*record.BlockSize]
		if _, err := s.arena.medium.ReadAt(run, offset(slot, blocks[i])); err != nil {
			suspect = true
		}
		for k := 0; k < n && !suspect; k++ {
			suspect = record.Checksum(run[k*record.BlockSize:(k+1)*record.BlockSize]) != seals[i+k].CRC
		}
		i += n
	}
	return int64(len(blocks)) * record.BlockSize, suspect, nil
}

// scrubAgain looks at a chunk while nothing is applied.
func (s *Store) confirmCorrupt(w *Want, found func(Want) error) error {
	s.applyMu.Lock()
	now, bad, err := s.badOf(w)
	s.applyMu.Unlock()
	if err != nil || bad.IsZero() {
		return err
	}
	now.Blocks = bad
	return found(now)
}

// badOf finds the bad blocks of a chunk. applyMu is held.
func (s *Store) badOf(w *Want) (now Want, bad meta.Bitmap, err error) {
	if now, err = s.db.row(w.Ino, w.Chunk); err != nil || now.Blob != w.Blob {
		return now, bad, err
	}
	s.blobs.mu.Lock()
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	have := meta.Bitmap{}
	if b != nil {
		have = b.resident()
	}
	s.blobs.mu.Unlock()
	if err != nil || b == nil {
		return now, bad, err
	}
	bad, err = s.findBad(w.Blob, b, now.Blocks.And(have))
	return now, bad, err
}

// pacer holds a reader to a rate.
type pacer struct {
	rate  int64
	start time.Time
	bytes int64
}

func (p *pacer) wait(ctx context.Context, bytes int64) error {
	p.bytes += bytes
	if p.rate <= 0 {
		return ctx.Err()
	}
	due := p.start.Add(time.Duration(float64(p.bytes) / float64(p.rate) * float64(time.Second)))
	left := time.Until(due)
	if left <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(left)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
