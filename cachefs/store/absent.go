package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// What a replica has of a blob can be less than the blob: a new replica gets the metadata at once and the content later, and content that
// a returning one had at another change of the blob is dropped (Install). The rules:
//
//  1. The chunk's row (replicated) says which blocks have content. Residency (local) says which of them are here. A block of the row that
//     residency lacks is absent.
//  2. Residency's last change is the row's, always: Apply moves both. So everything that is here is the content at the applied index.
//  3. Apply writes and punches what the record names, whether the rest of the blob is here or not.
//  4. Fill puts absent blocks only, and, over a block whose content does not fit its seal, that block again under the same seal.

// Want names content that a store asks of a peer: blocks of a chunk, as they are at the blob's last change, or later.
type Want struct {
	Ino    meta.Ino
	Chunk  uint64
	Blob   record.BlobID // 0: nothing is wanted
	Last   meta.Change   // of the blob, in the requester's applied state
	Blocks meta.Bitmap
}

// IsZero tells whether nothing is wanted.
func (w *Want) IsZero() bool { return w.Blob == 0 || w.Blocks.IsZero() }

// Bytes is how much content is wanted.
func (w *Want) Bytes() int64 { return int64(w.Blocks.Count()) * record.BlockSize }

// counts of a store since it was opened.
type counts struct{ scrubbed, bad, healed, filled atomic.Int64 }

// Counts is what a store met since it was opened.
type Counts struct {
	ScrubbedBytes int64 // read and compared by Scrub
	BadBlocks     int64 // whose content did not fit their seals, each counted once
	HealedBlocks  int64 // of these, written again with content from a peer
	FilledBytes   int64 // content that was absent and came from a peer
	Unhealed      int64 // bad blocks that are not healed, now
	UnsavedBytes  int64 // filled since the last checkpoint, which makes it durable
	ResidentBytes int64 // of content in the arena, now
	EvictedBytes  int64 // that has left it, now
	CacheProbes   int64 // entries of the blob cache that were examined for eviction
}

// Counts returns what the store met.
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
	return c
}

// Complete tells whether every block is here. Blocks that are corrupt are here: Scrub finds
// them.
func (s *Store) Complete() bool { return !s.incomplete.Load() }

// Cursor is a place between two chunks; nil is before the first.
type Cursor []byte

// Missing lists up to n chunks behind a cursor with blocks that are absent, and where to go on; a nil cursor: that was all.
func (s *Store) Missing(ctx context.Context, after Cursor, n int) (wants []Want, next Cursor, err error) {
	return s.db.pageOfChunks(ctx, after, n, s.blobs.absent)
}

// Progress is how much content there is and how much of it is absent.
type Progress struct {
	Chunks, Bytes             int64
	AbsentChunks, AbsentBytes int64
}

// Progress counts what is absent, in one scan of all chunks. When nothing is, and what was filled is durable, the
// store is complete from then on.
func (s *Store) Progress(ctx context.Context) (Progress, error) {
	p := Progress{}
	err := s.db.chunks(ctx, nil, func(_ []byte, w Want) error {
		absent, err := s.blobs.absent(&w)
		p.Chunks++
		p.Bytes += w.Bytes()
		if n := absent.Count(); n > 0 {
			p.AbsentChunks++
			p.AbsentBytes += int64(n) * record.BlockSize
		}
		return err
	})
	if err != nil || p.AbsentChunks > 0 || s.Complete() {
		return p, err
	}
	return p, s.complete()
}

// complete removes the mark of a store in which something is absent. Pebble keeps the order of batches, so that the mark is not gone
// before what was filled is there.
func (s *Store) complete() error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return err
	}
	s.blobs.mu.RLock()
	unsaved := false
	for _, b := range s.blobs.filled {
		unsaved = unsaved || !b.filled.IsZero()
	}
	s.blobs.mu.RUnlock()
	if unsaved {
		return nil
	}
	err := s.db.pebble.DeleteRange([]byte{keptPrefix}, []byte{missingPrefix + 1}, pebble.NoSync)
	if err == nil {
		err = s.db.pebble.Delete(incompleteKey, pebble.NoSync)
	}
	if err != nil {
		return s.fail(fmt.Errorf("mark the replica as complete: %w", err))
	}
	s.incomplete.Store(false)
	return nil
}

var errStopScan = errors.New("scan stopped early")

// wantAll is a chunk as its row has it.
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

// Want is what is to be fetched so that blocks [first, first+count) of a chunk can be read: all that is absent or evicted of it, if one of
// them is, and those of them that are bad. It is zero when nothing is wrong with them.
func (s *Store) Want(ino meta.Ino, chunk uint64, first, n uint32) (Want, error) {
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
		bad, err := s.findBad(w.Blob, b, have.And(asked).And(w.Blocks))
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

// Cached says why a scrub may have seen what memory holds instead of what the disk has; empty: it has not.
func (s *Store) Cached() string { return s.arena.medium.Cached() }

// findBad reads blocks, as memory and as the disk has them, and notes and returns those whose content does not fit their seals. applyMu is held: nothing changes meanwhile.
func (s *Store) findBad(id record.BlobID, b *blob, blocks meta.Bitmap) (bad meta.Bitmap, err error) {
	if blocks.IsZero() {
		return bad, nil
	}
	buf := make([]byte, record.BlockSize)
	medium := s.arena.fromDisk(b.slot)
	for i := range uint32(record.ChunkBlocks) {
		if !blocks.Has(i) {
			continue
		}
		s.blobs.mu.RLock()
		seal := b.seal(i)
		s.blobs.mu.RUnlock()
		if seal == nil {
			return bad, fmt.Errorf("%w: blob %d block %d is present but has no checksum", ErrCorrupt, id, i)
		}
		// Whatever the disk says, a block that cannot be read is one to be written anew.
		kept := medium(i)
		if s.arena.read(b.slot, i, buf) != nil || record.Checksum(buf) != seal.CRC || kept == nil || record.Checksum(kept) != seal.CRC {
			bad.Set(i)
		}
	}
	if bad.IsZero() {
		return bad, nil
	}
	s.blobs.mu.Lock()
	known := s.blobs.bad[id]
	s.blobs.setBad(id, known.Or(bad))
	s.blobs.mu.Unlock()
	found := bad.Without(known)
	s.counts.bad.Add(int64(found.Count()))
	if !found.IsZero() {
		s.cfg.Logger.Error("checksum mismatch: blocks on disk are corrupt or unreadable",
			"blob", uint64(id), "slot", b.slot, "blocks", found.Count())
	}
	return bad, nil
}

// before tells whether change a is b or earlier.
func atOrBefore(a, b meta.Change) bool {
	return a.Epoch < b.Epoch || a.Epoch == b.Epoch && a.Seq <= b.Seq
}

// applied is the newest change of an acceptance state.
func lastChange(a record.Acceptance) meta.Change { return meta.Change{Epoch: a.Epoch, Seq: a.Last} }
