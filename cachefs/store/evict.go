package store

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// evictions is the store's account of blocks that have left the arena.
//
// An evicted block keeps its slot and its seal. So the digest stays the same, the store stays complete, and
// only the very bytes that left can come back:
//
//  1. Evict marks blocks. Locate calls them absent from then on.
//  2. A checkpoint makes the marks durable. After Reclaim, no frame of the journal needs the blocks either.
//  3. PunchEvicted gives them to the disk. A new process does that again for all marks.
//  4. A record that writes or punches a block takes its mark off, in the record's batch.
//  5. Fill puts a block back. Its mark stays in Pebble until a checkpoint has synced the arena.
type evictions struct {
	// Guarded by applyMu.
	unpunched          map[record.BlobID]int // with the number of checkpoints before the newest mark
	flushed, reclaimed int                   // checkpoints so far
}

// Holding is what a replica has of a chunk. The blocks of its Want are all that have content.
type Holding struct {
	Want
	Resident, Evicted, Absent meta.Bitmap
	Seals                     [record.ChunkBlocks]record.Seal // of those that are not absent
}

// Holding looks at a chunk; its Blob is 0 if there is none.
func (s *Store) Holding(ino meta.Ino, chunk uint64) (*Holding, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	row, err := s.db.row(ino, chunk)
	h := &Holding{Want: row, Absent: row.Blocks}
	if err != nil || row.Blob == 0 {
		return h, err
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	b, err := s.blobs.get(row.Blob, 0, record.ChunkBlocks)
	if err != nil || b == nil {
		return h, err
	}
	h.Resident, h.Evicted, h.Absent = b.resident(), b.evicted, row.Blocks.Without(b.have())
	for g, seals := range b.seals {
		if seals != nil {
			copy(h.Seals[g*sealGroup:], seals[:])
		}
	}
	return h, nil
}

// Resident is like Missing, for the blocks that are in the arena.
func (s *Store) Resident(ctx context.Context, after Cursor, n int) ([]Want, Cursor, error) {
	return s.db.pageOfChunks(ctx, after, n, func(w *Want) (meta.Bitmap, error) {
		evicted, err := s.blobs.evictedOf(w)
		if err != nil || s.Complete() {
			return w.Blocks.Without(evicted), err
		}
		absent, err := s.blobs.absent(w)
		return w.Blocks.Without(evicted).Without(absent), err
	})
}

// Evicted is like Missing, for the blocks that are evicted.
func (s *Store) Evicted(ctx context.Context, after Cursor, n int) ([]Want, Cursor, error) {
	return s.db.pageOfChunks(ctx, after, n, s.blobs.evictedOf)
}

// Evict marks those of a chunk's blocks that are still as h saw them, and returns how many bytes they are.
// The caller has made sure that they can be had again.
func (s *Store) Evict(h *Holding, blocks meta.Bitmap) (int64, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return 0, err
	}
	b, err := s.blobs.pin(h.Blob)
	if err != nil || b == nil {
		return 0, err
	}
	defer s.blobs.unpin(b)
	blocks = blocks.And(b.present).Without(b.evicted)
	for _, i := range list(blocks) {
		if now := b.seal(i); now == nil || *now != h.Seals[i] || s.checksumMatchesHole(b, i) {
			blocks.Clear(i)
		}
	}
	if blocks.IsZero() {
		return 0, nil
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	s.blobs.blocks.any.Store(true)
	s.blobs.blocks.evicted.Add(int64(blocks.Count()))
	s.evictions.unpunched[h.Blob] = s.evictions.flushed
	b.evicted, b.returned = b.evicted.Or(blocks), b.returned.Without(blocks)
	if !b.unsaved() {
		delete(s.blobs.filled, h.Blob)
	}
	s.blobs.setBad(h.Blob, s.blobs.bad[h.Blob].Without(blocks))
	if err := b.saveEvicted(s.db.pebble, h.Blob, pebble.NoSync); err != nil {
		return 0, s.fail(err)
	}
	return int64(blocks.Count()) * record.BlockSize, nil
}

// EvictAgain takes back what Fill has returned to a blob since the last checkpoint, if its marks are durable:
// as a power cut would. So it needs no checkpoint, and as a rule the disk never sees the blocks.
func (s *Store) EvictAgain(id record.BlobID) (int64, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if _, recent := s.evictions.unpunched[id]; recent || s.failure() != nil {
		return 0, s.failure()
	}
	slot, blocks := s.blobs.takeReturned(id)
	for first, n := range blocks.Runs() {
		if err := s.arena.punch(slot, first, n); err != nil {
			return 0, s.fail(err)
		}
	}
	return int64(blocks.Count()) * record.BlockSize, nil
}

func (c *blobCache) takeReturned(id record.BlobID) (slot uint32, blocks meta.Bitmap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.filled[id]
	if b == nil {
		return 0, blocks
	}
	blocks, b.evicted, b.returned = b.returned, b.evicted.Or(b.returned), meta.Bitmap{}
	c.blocks.evicted.Add(int64(blocks.Count()))
	c.unsaved -= int64(blocks.Count()) * record.BlockSize
	c.setBad(id, c.bad[id].Without(blocks))
	if b.pinned = b.unsaved(); !b.pinned {
		delete(c.filled, id)
	}
	return b.slot, blocks
}

var (
	zeroBlock    [record.BlockSize]byte
	zeroChecksum = record.Checksum(zeroBlock[:])
)

// holeWouldPass tells that a block has the checksum of zeros, and other content. It must stay: a reader that
// has located it before it left would take the hole for it.
func (s *Store) checksumMatchesHole(b *blob, block uint32) bool {
	if b.seal(block).CRC != zeroChecksum {
		return false
	}
	buf := make([]byte, record.BlockSize)
	return s.arena.read(b.slot, block, buf) != nil || !bytes.Equal(buf, zeroBlock[:])
}

// PunchEvicted gives the disk the blocks that were evicted before the last checkpoint that is reclaimed.
// Records are applied between one batch of blobs and the next.
func (s *Store) PunchEvicted(ctx context.Context) error {
	s.applyMu.Lock()
	ids := slices.Sorted(maps.Keys(s.evictions.unpunched))
	s.applyMu.Unlock()
	for batch := range slices.Chunk(ids, 8) {
		if err := cmp.Or(s.punchEvicted(batch), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// punchEvicted punches neighbours at once: where the disk discards, the call costs more than its length.
func (s *Store) punchEvicted(ids []record.BlobID) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	var holes [][2]int64
	for _, id := range ids {
		if s.evictions.unpunched[id] >= s.evictions.reclaimed {
			continue
		}
		delete(s.evictions.unpunched, id)
		s.blobs.mu.Lock()
		b, err := s.blobs.get(id, 0, 0)
		s.blobs.mu.Unlock()
		if err = cmp.Or(err, s.failure()); err != nil {
			return err
		} else if b == nil {
			continue
		}
		for first, n := range b.evicted.Runs() {
			if from := offset(b.slot, first); len(holes) == 0 || holes[len(holes)-1][1] != from {
				holes = append(holes, [2]int64{from})
			}
			holes[len(holes)-1][1] = offset(b.slot, first+n)
		}
	}
	for _, h := range holes {
		if err := disk.PunchHole(s.arena.file, h[0], h[1]-h[0]); err != nil {
			return s.fail(err)
		}
	}
	return nil
}
