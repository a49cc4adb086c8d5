package store

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Scrubber is the part of a Store that verifies its blocks.
type Scrubber struct{ *Store }

// Scrub verifies the checksum of every block in the arena, bypassing the page cache if possible
// (see Cached). For each chunk with corrupt blocks, it calls found with a Want that can be sent to
// a peer. An error from found ends the scrub.
//
// Scrub starts at the cursor from (nil for the beginning) and reads at most rate bytes per second
// (0 for no limit). It returns the cursor at which it stopped, or nil at the end of the volume.
func (s *Scrubber) Scrub(ctx context.Context, from Cursor, rate int64, found func(Want) error) (next Cursor, err error) {
	return s.ScrubWithin(ctx, from, rate, func(context.Context, int64) {}, found)
}

// ScrubWithin is like Scrub, but also passes the bytes of each chunk to budget, which may block.
func (s *Scrubber) ScrubWithin(ctx context.Context, from Cursor, rate int64, budget func(context.Context, int64),
	found func(Want) error,
) (next Cursor, err error) {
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
			budget(ctx, page[i].Bytes())
			next = meta.ChunkKey(page[i].Ino, page[i].Chunk)
		}
		if len(page) < scrubPage {
			return nil, nil
		}
	}
}

// scrubPage is the number of chunks that Scrub lists at once. A long-lived iterator would keep
// Pebble from deleting obsolete files.
const scrubPage = 256

// scrubPause is how often a scrub that DeferMaintenance has paused checks whether it may continue.
const scrubPause = 100 * time.Millisecond

func allBlocks(w *Want) (meta.Bitmap, error) { return w.Blocks, nil }

func (s *Scrubber) scrub(ctx context.Context, w *Want, pace *pacer, found func(Want) error) error {
	bytes, suspect, err := s.suspect(w)
	if err == nil {
		err = s.scrubSeals(w.Blob)
	}
	if err != nil {
		return err
	}
	if suspect {
		if err := s.confirmCorrupt(w, found); err != nil {
			return err
		}
	}
	s.counts.scrubbed.Add(bytes)
	for pace.rate > 0 && s.db.compactions.deferrals.Load() > 0 && ctx.Err() == nil {
		time.Sleep(scrubPause)
	}
	return pace.wait(ctx, bytes)
}

// scrubSeals verifies a blob's pages of the seal file on the disk. A mismatch or an unreadable page is
// corrupt metadata.
func (s *Scrubber) scrubSeals(id record.BlobID) error {
	verify := func() error {
		s.blobs.mu.Lock()
		b, err := s.blobs.get(id, 0, 0)
		if err != nil || b == nil {
			s.blobs.mu.Unlock()
			return err
		}
		r := b.residency
		s.blobs.mu.Unlock()
		return s.db.seals.Verify(r.location(id), r.filed)
	}
	if verify() == nil {
		return nil
	}
	s.applyMu.Lock() // the page may have changed during the read
	defer s.applyMu.Unlock()
	return s.db.checkSealError(verify())
}

// suspect reads a chunk from the disk and reports whether any block fails its checksum. Such a
// block is corrupt, was just overwritten, or was overwritten before a crash (see unapplied).
func (s *Scrubber) suspect(w *Want) (bytes int64, suspect bool, err error) {
	s.blobs.mu.Lock()
	b, err := s.blobs.getUnlocking(w.Blob, 0, record.ChunkBlocks)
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
	buf := make([]byte, len(blocks)*record.BlockSize)
	for i := 0; i < len(blocks); {
		n := 1
		for i+n < len(blocks) && blocks[i+n] == blocks[i]+uint32(n) {
			n++
		}
		run := buf[:n*record.BlockSize]
		if _, err := s.arena.load.Transfer(run, offset(slot, blocks[i]), s.arena.medium.ReadAt); err != nil {
			suspect = true
		}
		for k := 0; k < n && !suspect; k++ {
			suspect = record.Checksum(run[k*record.BlockSize:(k+1)*record.BlockSize]) != seals[i+k].CRC
		}
		i += n
	}
	return int64(len(blocks)) * record.BlockSize, suspect, nil
}

// confirmCorrupt rechecks a suspect chunk with Apply blocked, and calls found if blocks are
// corrupt.
func (s *Scrubber) confirmCorrupt(w *Want, found func(Want) error) error {
	s.applyMu.Lock()
	now, bad, err := s.badOf(w)
	s.applyMu.Unlock()
	if err != nil || bad.IsZero() {
		return err
	}
	now.Blocks = bad
	return found(now)
}

// badOf returns the corrupt blocks of a chunk. applyMu must be held.
func (s *Scrubber) badOf(w *Want) (now Want, bad meta.Bitmap, err error) {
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
	return now, bad.Without(s.unapplied.blocks(w.Blob)), err
}

// pacer limits a reader to a rate in bytes per second. A reader that was held up for more than a
// second does not make up for the lost time.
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
	if left < -time.Second {
		p.start, p.bytes = time.Now(), 0
	}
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
