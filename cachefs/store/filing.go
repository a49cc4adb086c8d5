package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// filing decides where each group of seals is kept: in the seal file, in which case it is filed, or in
// Pebble. The blob's residency lists its filed groups.
//
//  1. Apply files a changed group, unless the group is in Pebble or the blob is small. The change is
//     buffered in memory, and the new sum goes to Pebble with the residency.
//  2. Buffered changes are written only after Pebble has been flushed, so the file is never ahead of
//     the metadata. A checkpoint then syncs the file.
//  3. After a crash, the file may be behind the metadata, or torn. Replay repairs it (see redo.go).
//  4. Seals that the journal cannot restore, such as those from a peer, go to Pebble.
//  5. While a frozen state or a Snapshot exists, all changed groups go to Pebble. The file then stays
//     valid for those readers, without an undo log.
//  6. MoveSeals files the groups that are in Pebble, in the background. That also converts a store
//     that has no seal file yet.
type filing struct {
	*sealfile.File

	views   atomic.Int32 // open Snapshots
	movable atomic.Bool  // MoveSeals has begun a pass, or may find work in another

	// These fields are guarded by Store.applyMu.
	spilled bool          // a group has moved to Pebble since the last call of writeSeals
	cursor  record.BlobID // the first blob that the current pass of MoveSeals has not visited
	inPass  bool
	passed  bool // no blob has become movable since the current pass began
}

const (
	// minFiledBlocks is the size from which a blob has its seals in the file. A page for each small
	// file would double the space that it takes.
	minFiledBlocks = 32
	// maxBufferedSeals is the size of buffered changes at which Apply writes them before a checkpoint.
	maxBufferedSeals = 2 << 20
)

func openFiling(db *metaDB) (*filing, error) {
	file, err := sealfile.Open(db.disk, db.cfg.Dir, db.cfg.Keys)
	if err != nil {
		return nil, err
	}
	return &filing{File: file}, nil
}

// release returns the disk space of the seals of free slots, unless a Snapshot may still read them or
// the disk is too full. The space then stays in use until the slot is reused or the store is reopened.
func (f *filing) release(r slotRun) error {
	if f.views.Load() > 0 {
		return nil
	}
	if err := f.Release(r.first, r.count); !isNoSpace(err) {
		return err
	}
	return nil
}

// sealsAreShared reports whether an earlier state of the store depends on the seal file.
func (s *Store) sealsAreShared() bool {
	return s.db.seals.views.Load() > 0 || len(s.Freezer.Frozen()) > 0
}

// groupsWith returns the groups that have any of the given blocks.
func groupsWith(blocks meta.Bitmap) (groups sealfile.Groups) {
	for first, n := range blocks.Runs() {
		groups |= groupsOf(first, n)
	}
	return groups
}

// fileable returns the groups of a blob that belong in the seal file.
func (r *residency) fileable(minBlocks int) (groups sealfile.Groups) {
	if r.present.Count() >= minBlocks {
		return sealfile.AllGroups
	}
	for page := range sealfile.BlobPages {
		if r.filed.Groups&sealfile.PageGroups(page) != 0 {
			groups |= sealfile.PageGroups(page)
		}
	}
	return groups
}

// movable reports whether a blob has seals in Pebble that belong in the seal file.
func (r *residency) movable(minBlocks int) bool {
	left := r.fileable(minBlocks) &^ r.filed.Groups
	return left != 0 && left&groupsWith(r.present) != 0
}

func (r *residency) location(id record.BlobID) sealfile.Location {
	return sealfile.Location{Blob: id, Slot: r.slot}
}

// fileChanges updates a blob's index for its dirty groups, and files them if that is allowed. The
// groups that must be written to Pebble stay dirty. c.mu and Store.applyMu must be held.
func (c *blobCache) fileChanges(id record.BlobID, b *blob, allowed bool) {
	file, minBlocks := c.db.seals, c.db.cfg.MinFiledBlocks
	var fileable sealfile.Groups
	if allowed && file.Exists() {
		fileable = b.fileable(minBlocks) &^ b.stored &^ groupsWith(b.filled)
	}
	for g := range b.dirty.All() {
		wasFiled := b.filed.Groups.Has(g)
		b.filed.Remove(g, b.seals[g])
		if fileable.Has(g) && file.Fits(id, g, b.seals[g]) {
			file.Put(b.location(id), &b.filed, g, b.seals[g])
			b.dirty &^= 1 << g
		} else {
			b.stored |= 1 << g
			file.spilled = file.spilled || wasFiled
		}
	}
	if file.Exists() && b.movable(minBlocks) {
		file.passed = false
		file.movable.Store(true)
	}
}

// saveSeals adds the dirty groups of a blob to a batch. It returns buf for reuse.
func (b *blob) saveSeals(batch *pebble.Batch, id record.BlobID, buf []byte) ([]byte, error) {
	for g := range b.dirty.All() {
		buf = b.appendSeals(buf[:0], g)
		if err := batch.Set(sealKey(id, g), buf, nil); err != nil {
			return buf, err
		}
	}
	return buf, nil
}

// writeSeals flushes Pebble, and then writes the buffered changes to the seal file. applyMu must be
// held.
func (s *Store) writeSeals() error {
	if err := s.db.flush(); err != nil {
		return err
	}
	if err := s.db.seals.WriteOut(); err != nil {
		return s.fail(err)
	}
	s.db.seals.spilled = false
	return nil
}

// prefetchSeals starts reading the pages of seals that entries will change, so that the disk reads them
// in parallel. applyMu must be held.
func (s *Store) prefetchSeals(entries []Entry) {
	if len(entries) < 2 || !s.db.seals.Exists() {
		return
	}
	for _, e := range entries {
		if e.Record == nil {
			continue
		}
		for i := range e.Record.Ops {
			if at, groups := s.blobs.unloaded(&e.Record.Ops[i]); groups != 0 {
				s.db.seals.Prefetch(at, groups)
			}
		}
	}
}

// unloaded returns the filed groups that an operation needs and that are not in memory.
func (c *blobCache) unloaded(o *record.BlockOp) (at sealfile.Location, groups sealfile.Groups) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, _ := c.getUnlocking(o.Blob, 0, 0) // applying the operation reports any error
	if b == nil {
		return at, 0
	}
	return b.location(o.Blob), groupsOf(o.First, o.Count) & b.filed.Groups &^ b.loaded
}

// checkSealError classifies an error from reading the seal file, like checkReadError.
func (db *metaDB) checkSealError(err error) error {
	if errors.Is(err, sealfile.ErrMismatch) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return db.checkReadError(err)
}

// HasSealFile reports whether the store has a seal file, which releases that know only disk format 1
// must not open.
func (s *Store) HasSealFile() bool { return s.db.seals.Exists() }

const (
	// SealFileName is the name of the seal file in a replica's directory.
	SealFileName = sealfile.Name
	// SealPageBlocks is the number of blocks whose seals share a page of that file, and its checksum.
	SealPageBlocks = record.ChunkBlocks / sealfile.BlobPages
)
