package store

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// One call of MoveSeals moves the seals of at most moveBlobs blobs while Apply is blocked, and examines
// at most moveScan residencies.
const (
	moveBlobs = 256
	moveScan  = 16384
)

// SealMover is the part of a Store that moves its seals from Pebble to the seal file.
type SealMover struct{ *Store }

// CreateSealFile makes the store keep seals in a seal file from now on. MoveSeals moves the existing ones.
func (s *SealMover) CreateSealFile() error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	f := s.db.seals
	if err := s.failure(); err != nil || f.Exists() {
		return err
	}
	if err := f.Create(); err != nil {
		return s.fail(err)
	}
	f.movable.Store(true)
	return nil
}

// SealsToMove reports whether MoveSeals may have work to do, now or once no frozen state or Snapshot
// is left.
func (s *SealMover) SealsToMove() bool { return s.db.seals.movable.Load() && s.HasSealFile() }

// Moved describes one call of MoveSeals.
type Moved struct {
	Blobs int  // blobs whose seals were moved
	More  bool // the pass over the store is not complete, and the next call continues it
}

// MoveSeals moves the seals of a few blobs to the seal file. It does nothing while a frozen state or a
// Snapshot exists. A crash loses only the moves since the last checkpoint. ENOSPC does not stop the store.
func (s *SealMover) MoveSeals() (m Moved, err error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	f := s.db.seals
	if err := s.db.admit(); err != nil || !f.Exists() || s.sealsAreShared() || s.arena.replaying() {
		return m, err
	}
	if !f.inPass {
		if !f.movable.Load() {
			return m, nil
		}
		f.inPass, f.cursor, f.passed = true, 0, true
	}
	ids, next, err := s.nextToMove()
	if err == nil {
		m.Blobs, err = s.move(ids)
	}
	if err != nil {
		return m, fmt.Errorf("move seals: %w", err)
	}
	f.cursor, f.inPass = next, next != 0
	if m.More = f.inPass; !m.More {
		f.movable.Store(!f.passed)
	}
	return m, nil
}

// nextToMove returns the next blobs with seals in the wrong place, and the cursor after them, which is 0
// at the end.
func (s *SealMover) nextToMove() (ids []record.BlobID, next record.BlobID, _ error) {
	f, seen := s.db.seals, 0
	err := s.db.scan(residencyKey(f.cursor), []byte{residencyPrefix + 1}, func(key, value []byte) error {
		if seen++; len(ids) == moveBlobs || seen > moveScan {
			next = keyBlob(key)
			return errStopScan
		}
		r, err := decodeResidency(value)
		if r.movable(s.cfg.MinFiledBlocks) {
			ids = append(ids, keyBlob(key))
		}
		return err
	})
	if errors.Is(err, errStopScan) {
		err = nil
	}
	return ids, next, err
}

// move moves the seals of some blobs, and returns how many blobs it has changed.
func (s *SealMover) move(ids []record.BlobID) (int, error) {
	blobs := make(map[record.BlobID]*blob, len(ids))
	defer func() {
		for _, b := range blobs {
			s.blobs.unpin(b)
		}
	}()
	for _, id := range ids {
		b, err := s.blobs.pin(id)
		if err != nil {
			return 0, err
		}
		blobs[id] = b
	}
	return s.moveToFile(ids, blobs)
}

// moveToFile writes the groups that pinned blobs have in Pebble to the seal file, and deletes them from
// Pebble once the disk has them.
func (s *SealMover) moveToFile(ids []record.BlobID, blobs map[record.BlobID]*blob) (int, error) {
	f := s.db.seals
	if f.spilled { // the durable metadata may still expect the old contents of a group in the file
		if err := s.writeSeals(); err != nil {
			return 0, err
		}
	}
	im, indexes := f.Import(), make(map[record.BlobID]sealfile.Index, len(ids))
	for _, id := range ids {
		b := blobs[id]
		groups := s.importable(id, b)
		if groups == 0 {
			continue
		}
		var err error
		if indexes[id], err = im.Add(b.location(id), b.filed, groups, &b.seals); isNoSpace(err) {
			return 0, err
		} else if err != nil {
			return 0, s.fail(err)
		}
	}
	err := im.Commit()
	if err == nil {
		err = s.blobs.imported(ids, blobs, indexes)
	}
	if err != nil {
		return 0, s.fail(err)
	}
	return len(indexes), nil
}

// importable returns the groups of a blob that can move from Pebble to the seal file now.
func (s *SealMover) importable(id record.BlobID, b *blob) sealfile.Groups {
	// For the groups with filled blocks, saveFilled requests another pass.
	groups := b.stored & b.fileable(s.cfg.MinFiledBlocks) &^ groupsWith(b.filled)
	for g := range groups.All() {
		if !s.db.seals.Fits(id, g, b.seals[g]) {
			groups &^= 1 << g
		}
	}
	return groups
}

// imported gives blobs their new indexes, and deletes the groups that those have gained from Pebble.
func (c *blobCache) imported(ids []record.BlobID, blobs map[record.BlobID]*blob,
	indexes map[record.BlobID]sealfile.Index,
) error {
	batch := c.db.pebble.NewBatch()
	defer batch.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	for _, id := range ids {
		b := blobs[id]
		x, ok := indexes[id]
		if !ok {
			continue
		}
		for g := range (x.Groups & b.stored).All() {
			err = errors.Join(err, batch.Delete(sealKey(id, g), nil))
		}
		b.filed, b.stored = x, b.stored&^x.Groups
		err = errors.Join(err, batch.Set(residencyKey(id), b.append(nil), nil))
	}
	c.saves++
	if err != nil {
		return err
	}
	return c.db.commit(batch)
}
