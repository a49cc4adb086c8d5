package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// metadata is the subset of Store's methods that works without the arena.
type metadata interface {
	Position() Checkpoint
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	Seals(id record.BlobID, first, count uint32) ([]record.Seal, error)
	Snapshot() (*Snapshot, error)
	Each(visit func(key, value []byte) error) error
}

// FrozenState reads a frozen state. Its methods return what the Store's methods returned at the
// time of the freeze.
type FrozenState struct {
	metadata
	then *Store // the read-only store that implements metadata
	f    *Frozen
}

func (f *Frozen) open() (*FrozenState, error) {
	cfg := f.s.cfg
	cfg.Dir, cfg.BlobCache, cfg.MemTableBytes = f.dir, 32, 64<<10
	// Corruption here is not corruption of the replica. It is returned to the reader instead of
	// being logged.
	cfg.Logger = slog.New(slog.DiscardHandler)
	then := newStore(newMetaDB(cfg, &retryFS{FS: cfg.FS}, &storeMemory{cache: f.s.db.memory.cache}))
	then.db.seals = f.s.db.seals
	dir, options := filepath.Join(f.dir, "meta"), then.db.pebbleOptions()
	options.ReadOnly, options.ErrorIfNotExists, options.DisableTableStats = true, true, true
	var err error
	if then.db.pebble, err = pebble.Open(dir, options); err != nil {
		return nil, fmt.Errorf("open metadata of %s: %w", f.dir, openError(options, dir, err))
	}
	b, _, err := then.Get(appliedKey)
	if err == nil {
		then.position.Index, then.position.Acceptance, err = decodeApplied(b)
	}
	if err == nil && then.position.Index != f.Index {
		err = fmt.Errorf("%w: snapshot metadata is at index %d, want %d", ErrCorrupt, then.position.Index, f.Index)
	}
	if err == nil {
		err = then.blobs.checkForEvictions()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("metadata of %s: %w", f.dir, err), then.db.pebble.Close())
	}
	then.db.readOnly = true
	then.db.cursors.Store(newCursors(then.db.pebble))
	return &FrozenState{then, then, f}, nil
}

// Holding is like Evictor.Holding.
func (v *FrozenState) Holding(ino meta.Ino, chunk uint64) (*Holding, error) {
	return v.then.Evictor.Holding(ino, chunk)
}

// Unchanged is like Filler.Unchanged.
func (v *FrozenState) Unchanged(id record.BlobID, absent meta.Bitmap, at meta.Change) (meta.Bitmap, error) {
	return v.then.Filler.Unchanged(id, absent, at)
}

// checkForEvictions sets c.blocks.any if Pebble has an eviction mark.
func (c *blobCache) checkForEvictions() error {
	err := c.db.scan([]byte{evictedPrefix}, []byte{evictedPrefix + 1}, func(_, _ []byte) error { return errStopScan })
	if errors.Is(err, errStopScan) {
		c.blocks.any.Store(true)
		return nil
	}
	return err
}

func (st *FrozenState) close() error {
	if st == nil {
		return nil
	}
	return errors.Join(st.then.db.cursors.Load().close(), st.then.db.pebble.Close())
}

// ExportTo is like Exporter.ExportTo. It omits blocks that are corrupt, that are absent or evicted, or
// that were absent or evicted when they were overwritten.
//
// It does not block Apply. A block that changes while the arena is being read has already been
// written to the undo log, which is checked afterward.
func (st *FrozenState) ExportTo(w Want, old Content) (Content, error) {
	h, err := st.chunk(w.Ino, w.Chunk)
	if err != nil {
		return Content{}, err
	} else if h.Blob != w.Blob {
		return Content{}, ErrGone
	}
	absent := h.Blocks.Without(h.blob.have())
	wanted := w.Blocks.And(h.Blocks).Without(absent)
	c := Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: h.Last, Seals: old.Seals[:0]}
	c.Data = slices.Grow(old.Data[:0], wanted.Count()*record.BlockSize)
	var blocks [record.ChunkBlocks][]byte
	for i, block := range list(wanted) {
		blocks[block] = c.Data[i*record.BlockSize : (i+1)*record.BlockSize]
	}
	inArena, err := st.readArena(&h, wanted, &blocks)
	if err != nil {
		return Content{}, err
	}
	inLog, changed := st.f.undo.read(w.Blob, &blocks)
	for _, i := range list(inArena.Without(changed).Or(inLog)) {
		if seal := h.blob.seal(i); seal != nil && record.Checksum(blocks[i]) == seal.CRC {
			c.Blocks.Set(i)
			// The data is already in place, unless an earlier block was omitted.
			c.Seals, c.Data = append(c.Seals, *seal), append(c.Data, blocks[i]...)
		}
	}
	if w.Blocks = w.Blocks.And(absent); !w.IsZero() {
		c = c.With(st.f.filledSince(w))
	}
	return c, st.f.Err()
}

// Prefetch starts reading the wanted blocks from the disk, and does not wait for them. Small chunks
// are too far apart in the arena for the kernel's readahead, and waiting for each read separately
// takes several times as much CPU time. Prefetch is only a hint, so ExportTo reports any error.
func (st *FrozenState) Prefetch(wants []Want) {
	for _, w := range wants {
		if w.Bytes() == record.ChunkSize {
			continue // readArena bypasses the page cache
		}
		value, ok, err := st.Get(residencyKey(w.Blob))
		if err != nil || !ok {
			continue
		}
		r, err := decodeResidency(value)
		if err != nil {
			continue
		}
		for first, n := range w.Blocks.Runs() {
			_ = st.f.s.arena.file.Prefetch(offset(r.slot, first), int64(n)*record.BlockSize)
		}
	}
}

// frozenChunk is a chunk's row and blob at the time of the freeze. Unlike a Holding, it does not
// copy the seals. The blob has all its seals loaded, so it never changes and needs no lock.
type frozenChunk struct {
	Want
	blob *blob // empty if the replica had no part of the blob
}

func (st *FrozenState) chunk(ino meta.Ino, chunk uint64) (h frozenChunk, err error) {
	if h.Want, err = st.then.db.row(ino, chunk); err != nil {
		return h, err
	}
	st.then.blobs.mu.Lock()
	defer st.then.blobs.mu.Unlock()
	if h.blob, err = st.then.blobs.get(h.Blob, 0, record.ChunkBlocks); h.blob == nil {
		h.blob = &blob{}
	}
	return h, err
}

// filledSince returns the blocks of w that were absent at the freeze, and that the live store has
// since fetched but not modified.
func (f *Frozen) filledSince(w Want) (same Content) {
	c, err := f.s.Exporter.Export(w)
	if err != nil {
		return same // the blob was freed, or the live store cannot provide it
	}
	for i, block := range list(c.Blocks) {
		if newer, err := f.s.db.newer(&c.Seals[i], f.Change); err == nil && !newer {
			same.Blocks.Set(block)
			same.Seals = append(same.Seals, c.Seals[i])
			same.Data = append(same.Data, c.Data[i*record.BlockSize:][:record.BlockSize]...)
		}
	}
	return same
}

// readArena reads the wanted blocks that are still unchanged in the arena. The buffers of adjacent
// blocks in dst must be contiguous.
func (st *FrozenState) readArena(h *frozenChunk, wanted meta.Bitmap, dst *[record.ChunkBlocks][]byte,
) (read meta.Bitmap, _ error) {
	if wanted.IsZero() {
		return read, nil
	}
	blocks, err := st.f.untouched(h, wanted)
	for first, n := range blocks.Runs() {
		arena := io.ReaderAt(st.f.s.arena.file)
		if n == record.ChunkBlocks {
			arena = st.f.s.arena.medium
		}
		// Blocks that cannot be read count as corrupt.
		got, _ := pacedReader{st.f.s.arena, arena}.ReadAt(dst[first][:n*record.BlockSize], offset(h.blob.slot, first))
		read = read.Or(meta.BitmapOf(first, uint32(got/record.BlockSize)))
	}
	return read, err
}

// untouched returns the given blocks that the live store has left in the slot. The result may
// include blocks that the undo log lists as changed, so the caller must check the log afterward.
func (f *Frozen) untouched(h *frozenChunk, blocks meta.Bitmap) (meta.Bitmap, error) {
	s, slot := f.s, h.blob.slot
	// Only eviction and older binaries remove blocks from the arena without an undo entry.
	if f.undoComplete && !s.blobs.blocks.any.Load() {
		return blocks, nil
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	if f.undo.blobIn(slot) == h.Blob {
		return blocks, nil
	}
	if s.blobs.entries[h.Blob] == nil { // keep the cache for blobs that applications use
		defer delete(s.blobs.entries, h.Blob)
	}
	b, err := s.blobs.get(h.Blob, 0, 0)
	if err != nil || b == nil || b.slot != slot {
		return meta.Bitmap{}, err
	}
	if blocks = blocks.And(b.resident()); b.last == h.Last {
		return blocks, nil
	}
	if _, err := s.blobs.get(h.Blob, 0, record.ChunkBlocks); err != nil {
		return meta.Bitmap{}, err
	}
	for _, i := range list(blocks) {
		if now, then := b.seal(i), h.blob.seal(i); now == nil || then == nil || *now != *then {
			blocks.Clear(i)
		}
	}
	return blocks, nil
}

// Verify reads the whole frozen state and counts the blocks that the local disk cannot provide.
// Cold blocks were absent or evicted. Bad blocks should be present but are corrupt or missing.
func (st *FrozenState) Verify(ctx context.Context) (bad, cold int, err error) {
	if err := st.Scan(nil, nil, func(_, _ []byte) error { return ctx.Err() }); err != nil {
		return 0, 0, err
	}
	var c Content
	err = st.then.db.chunks(ctx, nil, func(_ []byte, w Want) (err error) {
		if c, err = st.ExportTo(w, c); err != nil || c.Blocks == w.Blocks {
			return err
		}
		absent, errThen := st.then.blobs.absent(&w)
		evicted, errNow := st.f.s.blobs.evictedOf(&w)
		unavailable := w.Blocks.Without(c.Blocks)
		n := unavailable.And(absent.Or(evicted).Or(st.f.undo.evicted(w.Blob))).Count()
		bad, cold = bad+unavailable.Count()-n, cold+n
		return errors.Join(errThen, errNow)
	})
	return bad, cold, err
}
