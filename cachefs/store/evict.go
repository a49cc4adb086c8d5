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

// evictions tracks the evicted blocks whose disk space has not been released yet.
//
// An evicted block keeps its slot and its seal. The digest is therefore unchanged, the store
// remains complete, and only identical data can replace the block. Eviction has these steps:
//
//  1. Evict marks the blocks. From then on, Locate reports them as absent.
//  2. A checkpoint makes the marks durable. After Reclaim, the journal no longer refers to the
//     blocks either.
//  3. PunchEvicted releases their disk space. After a restart, it repeats this for all marks.
//  4. A record that writes or punches a block clears the block's mark in the same batch.
//  5. Fill restores a block. The mark stays in Pebble until a checkpoint has synced the arena.
type evictions struct {
	// These fields are guarded by Store.applyMu.
	unpunched          map[record.BlobID]int // the value of flushed when each blob was last marked
	flushed, reclaimed int                   // number of checkpoints made and reclaimed so far
	repeated           bool                  // the marks that existed at Open have been punched
}

// Holding describes which blocks of a chunk a replica has. The embedded Want lists all blocks that
// have data.
type Holding struct {
	Want
	Resident, Evicted, Absent meta.Bitmap
	Seals                     [record.ChunkBlocks]record.Seal // the seals of all blocks that are not absent
}

// Evictor is the part of a Store that releases blocks which the bucket has, and keeps their seals.
type Evictor struct {
	*Store
	evictions evictions // guarded by applyMu
}

// Holding returns the local state of a chunk. Blob is 0 if the chunk does not exist.
func (s *Evictor) Holding(ino meta.Ino, chunk uint64) (*Holding, error) {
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
			copy(h.Seals[g*sealGroup:], seals.Seals[:])
		}
	}
	return h, nil
}

// Resident is like Missing but lists the blocks that are in the arena.
func (s *Evictor) Resident(ctx context.Context, after Cursor, n int) ([]Want, Cursor, error) {
	return s.db.pageOfChunks(ctx, after, n, func(w *Want) (meta.Bitmap, error) {
		evicted, err := s.blobs.evictedOf(w)
		if err != nil || s.Filler.Complete() {
			return w.Blocks.Without(evicted), err
		}
		absent, err := s.blobs.absent(w)
		return w.Blocks.Without(evicted).Without(absent), err
	})
}

// Evicted is like Missing but lists the evicted blocks.
func (s *Evictor) Evicted(ctx context.Context, after Cursor, n int) ([]Want, Cursor, error) {
	return s.db.pageOfChunks(ctx, after, n, s.blobs.evictedOf)
}

// Evict marks the given blocks of a chunk as evicted, except blocks that have changed since h was
// read. It returns the number of bytes marked. The caller must have verified that the blocks can be
// fetched again.
func (s *Evictor) Evict(h *Holding, blocks meta.Bitmap) (int64, error) {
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

// EvictAgain evicts the blocks that Fill has restored to a blob since the last checkpoint, provided
// that the blob's eviction marks are durable. The effect is the same as that of a power cut, so no
// checkpoint is needed, and the blocks usually never reach the disk.
func (s *Evictor) EvictAgain(id record.BlobID) (int64, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if _, recent := s.evictions.unpunched[id]; recent || s.evictions.reclaimed == 0 || s.failure() != nil {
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

// checksumMatchesHole reports whether a block is not all zeros but has the same checksum as a block
// of zeros. Such a block must not be evicted: a reader that located it before the eviction would
// accept the hole as valid data.
func (s *Evictor) checksumMatchesHole(b *blob, block uint32) bool {
	if b.seal(block).CRC != zeroChecksum {
		return false
	}
	buf := make([]byte, record.BlockSize)
	return s.arena.read(b.slot, block, buf) != nil || !bytes.Equal(buf, zeroBlock[:])
}

// PunchEvicted releases the disk space of the blocks that were evicted before the last reclaimed
// checkpoint. It works in small batches so that Apply can run in between.
func (s *Evictor) PunchEvicted(ctx context.Context) error {
	s.applyMu.Lock()
	ids := slices.Sorted(maps.Keys(s.evictions.unpunched))
	repeat := !s.evictions.repeated && s.evictions.reclaimed > 0
	s.applyMu.Unlock()
	if err := s.punchInBatches(ctx, ids); err != nil || !repeat {
		return err
	}
	for from := record.BlobID(0); ; from = ids[len(ids)-1] + 1 {
		var err error
		if ids, err = s.db.markedBlobs(from, ids[:0]); err == nil {
			err = s.punchInBatches(ctx, ids)
		}
		if err != nil {
			return err
		} else if len(ids) == 0 {
			break
		}
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.evictions.repeated = true
	return nil
}

func (s *Evictor) punchInBatches(ctx context.Context, ids []record.BlobID) error {
	for batch := range slices.Chunk(ids, 8) {
		if err := cmp.Or(s.punchEvicted(batch), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// punchEvicted punches the evicted blocks of the given blobs. It merges adjacent ranges, because on
// disks with discard enabled, the number of calls matters more than their length.
func (s *Evictor) punchEvicted(ids []record.BlobID) error {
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
