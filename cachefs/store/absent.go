package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// A replica may hold only part of a blob. A new replica receives the metadata first and the data
// later, and Install drops a returning replica's data if the blob has changed since. These rules
// apply:
//
//  1. The chunk's replicated row lists the blocks that have data. The local residency lists the
//     blocks that are present. A block that is in the row but not in the residency is absent.
//  2. The residency and the row always have the same last change, because Apply updates both. Every
//     present block therefore holds the data as of the applied index.
//  3. Apply writes and punches the blocks that a record names, whether or not the rest of the blob
//     is present.
//  4. Fill stores only absent blocks, or replaces a corrupt or evicted block with data that has the
//     same seal.
//  5. EvictAbsent turns absent blocks into evicted blocks, with seals from a peer.

// Want is a request to a peer for blocks of a chunk, as of the blob's last change or later.
type Want struct {
	Ino    meta.Ino
	Chunk  uint64
	Blob   record.BlobID // 0 if nothing is requested
	Last   meta.Change   // the blob's last change in the requester's applied state
	Blocks meta.Bitmap
}

// IsZero reports whether the request is empty.
func (w *Want) IsZero() bool { return w.Blob == 0 || w.Blocks.IsZero() }

// Bytes returns the size of the requested blocks.
func (w *Want) Bytes() int64 { return int64(w.Blocks.Count()) * record.BlockSize }

// counts holds a store's counters since it was opened.
type counts struct{ scrubbed, bad, healed, filled atomic.Int64 }

// Counts holds a store's statistics since it was opened.
type Counts struct {
	ScrubbedBytes int64 // bytes that Scrub has read and verified
	BadBlocks     int64 // blocks that failed their checksum, each counted once
	HealedBlocks  int64 // bad blocks that were repaired with fetched data
	FilledBytes   int64 // absent data that was fetched, or recorded as evicted
	Unhealed      int64 // bad blocks that are currently unrepaired
	UnsavedBytes  int64 // bytes filled since the last checkpoint, and thus not durable yet
	ResidentBytes int64 // bytes of data currently in the arena
	EvictedBytes  int64 // bytes of data currently evicted from the arena
	CacheProbes   int64 // blob cache entries examined for eviction
	// Partial means that ResidentBytes and EvictedBytes are too low, because a large store has just been
	// opened. EvictedBytes is still positive if any block is evicted.
	Partial bool
}

// Counts returns the store's current statistics.
func (s *Store) Counts() Counts {
	c := Counts{ScrubbedBytes: s.counts.scrubbed.Load(), BadBlocks: s.counts.bad.Load(), HealedBlocks: s.counts.healed.Load(),
		FilledBytes: s.counts.filled.Load(), CacheProbes: s.blobs.probes.Load()}
	s.blobs.mu.RLock()
	defer s.blobs.mu.RUnlock()
	for _, m := range s.blobs.bad {
		c.Unhealed += int64(m.Count())
	}
	c.UnsavedBytes = s.blobs.unsaved
	c.EvictedBytes = s.blobs.blocks.evicted.Load() * record.BlockSize
	c.ResidentBytes = s.blobs.blocks.sealed.Load()*record.BlockSize - c.EvictedBytes
	if c.Partial = s.blobs.blocks.partial.Load(); c.Partial {
		c.ResidentBytes = max(c.ResidentBytes, 0)
		if s.blobs.blocks.any.Load() {
			c.EvictedBytes = max(c.EvictedBytes, record.BlockSize)
		}
	}
	return c
}

// Complete reports whether no block is absent. Corrupt blocks count as present; Scrub finds them.
func (s *Filler) Complete() bool { return !s.incomplete.Load() }

// Cursor is a position in an iteration over chunks. A nil Cursor is the start.
type Cursor []byte

// Missing returns up to n chunks after the cursor that have absent blocks, and the cursor for the
// next call. The returned cursor is nil at the end.
func (s *Filler) Missing(ctx context.Context, after Cursor, n int) (wants []Want, next Cursor, err error) {
	return s.db.pageOfChunks(ctx, after, n, s.blobs.absent)
}

// StillMissing removes from a result of Missing the blocks that have arrived since. It reuses the
// slice.
func (s *Filler) StillMissing(wants []Want) ([]Want, error) {
	left := wants[:0]
	for _, w := range wants {
		var err error
		if w.Blocks, err = s.blobs.absent(&w); err != nil {
			return nil, err
		}
		if !w.Blocks.IsZero() {
			left = append(left, w)
		}
	}
	return left, nil
}

var errStopScan = errors.New("scan stopped early")

// decodeChunkRow decodes a chunk's row into a Want that covers all of the chunk's blocks.
func decodeChunkRow(key, value []byte) (Want, error) {
	k, err := meta.ParseKey(key)
	if err != nil {
		return Want{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	row, err := meta.DecodeChunk(value)
	if err != nil {
		return Want{}, fmt.Errorf("%w: %s: %w", ErrCorrupt, meta.Describe(key), err)
	}
	return Want{Ino: k.Ino, Chunk: k.Number, Blob: row.Blob, Last: row.Last, Blocks: row.Blocks}, nil
}

// Want returns the blocks to fetch so that blocks [first, first+n) of a chunk become readable. If
// any of them is absent or evicted, the result includes all absent and evicted blocks of the chunk.
// It also includes the corrupt blocks within the range. The result is zero if the range is
// readable.
func (s *Filler) Want(ino meta.Ino, chunk uint64, first, n uint32) (Want, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	w, err := s.db.row(ino, chunk)
	if err != nil || w.Blob == 0 {
		return Want{}, err
	}
	asked := meta.BitmapOf(first, n)
	s.blobs.mu.Lock()
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	have := meta.Bitmap{}
	if b != nil {
		have = b.resident()
	}
	s.blobs.mu.Unlock()
	if err != nil {
		return Want{}, err
	}
	absent := w.Blocks.Without(have)
	want := meta.Bitmap{}
	if x := absent.And(asked); !x.IsZero() {
		want = absent
	}
	if b != nil {
		bad, err := s.Scrubber.findBad(w.Blob, b, have.And(asked).And(w.Blocks))
		if err != nil {
			return Want{}, err
		}
		want = want.Or(bad)
	}
	w.Blocks = want
	if w.Blocks.IsZero() {
		return Want{}, nil
	}
	return w, nil
}

// Cached returns the reason why Scrub may have read from the page cache instead of the disk, or ""
// if it reads from the disk.
func (s *Filler) Cached() string { return s.arena.medium.Cached() }

// findBad reads blocks both through the page cache and directly from the disk. It returns the
// blocks that fail their checksum, and records those that no unapplied entry explains. applyMu must be
// held, so that no block changes concurrently.
func (s *Scrubber) findBad(id record.BlobID, b *blob, blocks meta.Bitmap) (bad meta.Bitmap, err error) {
	if blocks.IsZero() {
		return bad, nil
	}
	buf := make([]byte, record.BlockSize)
	numbers := list(blocks)
	medium := s.arena.fromDisk(b.slot, numbers[0], numbers[len(numbers)-1])
	for _, i := range numbers {
		s.blobs.mu.RLock()
		seal := b.seal(i)
		s.blobs.mu.RUnlock()
		if seal == nil {
			return bad, fmt.Errorf("%w: blob %d block %d is present but has no checksum", ErrCorrupt, id, i)
		}
		// An unreadable block counts as corrupt and must be rewritten, regardless of the error.
		kept := medium(i)
		if s.arena.read(b.slot, i, buf) != nil || record.Checksum(buf) != seal.CRC || kept == nil || record.Checksum(kept) != seal.CRC {
			bad.Set(i)
		}
	}
	if bad.IsZero() {
		return bad, nil
	}
	corrupt := bad.Without(s.unapplied.blocks(id))
	if corrupt.IsZero() {
		return bad, nil
	}
	s.blobs.mu.Lock()
	known := s.blobs.bad[id]
	s.blobs.setBad(id, known.Or(corrupt))
	s.blobs.mu.Unlock()
	found := corrupt.Without(known)
	s.counts.bad.Add(int64(found.Count()))
	if !found.IsZero() {
		s.cfg.Logger.Error("checksum mismatch: blocks on disk are corrupt or unreadable",
			"blob", uint64(id), "slot", b.slot, "blocks", found.Count())
	}
	return bad, nil
}

// atOrBefore reports whether change a is the same as or earlier than change b.
func atOrBefore(a, b meta.Change) bool {
	return a.Epoch < b.Epoch || a.Epoch == b.Epoch && a.Seq <= b.Seq
}

// lastChange returns the newest change that an acceptance state includes.
func lastChange(a record.Acceptance) meta.Change { return meta.Change{Epoch: a.Epoch, Seq: a.Last} }

// ContentBytes returns the size of the blocks whose seals the store has. It does not block.
func (s *Store) ContentBytes() int64 { return s.blobs.blocks.sealed.Load() * record.BlockSize }
