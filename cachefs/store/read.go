package store

import (
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/diskload"
)

// Extent is a run of blocks in a blob, with their location in the arena and their expected seals.
type Extent struct {
	Blob  record.BlobID
	First uint32
	Seals []record.Seal
	slot  uint32
}

// AbsentError reports that this replica does not have a block. That is corruption unless the block
// was evicted or the replica is being rebuilt.
type AbsentError struct {
	Blob  record.BlobID
	Block uint32
}

func (e *AbsentError) Error() string {
	return fmt.Sprintf("blob %d block %d is missing from this replica", e.Blob, e.Block)
}

// Is makes the error match ErrCorrupt, for callers that cannot fetch the block.
func (e *AbsentError) Is(target error) bool { return target == ErrCorrupt }

// Locate looks up the blocks [first, first+count) of a blob. It returns an AbsentError for the
// first block that is absent or evicted.
func (s *Store) Locate(id record.BlobID, first, count uint32) (Extent, error) {
	return s.blobs.locate(id, first, count, s.arena)
}

// SealsInMemory reports whether the seals of the blocks [first, first+count) of a blob are in memory.
func (s *Store) SealsInMemory(id record.BlobID, first, count uint32) bool {
	s.blobs.mu.RLock()
	defer s.blobs.mu.RUnlock()
	b, ok := s.blobs.entries[id]
	return ok && b.has(first, count)
}

// Seals returns the seals of the blocks [first, first+count) of a blob. Unlike Locate, it accepts
// evicted blocks.
func (s *Store) Seals(id record.BlobID, first, count uint32) ([]record.Seal, error) {
	e, err := s.blobs.locate(id, first, count, nil)
	return e.Seals, err
}

// Absent returns the blocks of a chunk that this replica has not received yet. Blob is 0 if the
// chunk does not exist. Unlike Holding, it loads no seals.
func (s *Store) Absent(ino meta.Ino, chunk uint64) (Want, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.absentNow(ino, chunk)
}

// absentNow implements Absent. applyMu must be held.
func (s *Store) absentNow(ino meta.Ino, chunk uint64) (Want, error) {
	w, err := s.db.row(ino, chunk)
	if err == nil && w.Blob != 0 {
		w.Blocks, err = s.blobs.absent(&w)
	}
	return w, err
}

// OnRead registers a callback that receives the blocks of each Read.
func (s *Store) OnRead(read func(record.BlobID, meta.Bitmap)) { s.onRead.Store(&read) }

// locate looks up blocks that will be read from the arena in. If in is nil, it accepts evicted blocks.
func (c *blobCache) locate(id record.BlobID, first, count uint32, in *arena) (Extent, error) {
	evicted := in == nil
	e := Extent{Blob: id, First: first, Seals: make([]record.Seal, count)}
	c.mu.RLock()
	b, ok := c.entries[id]
	if ok && b.has(first, count) {
		defer c.mu.RUnlock()
		return e, e.fill(b, evicted)
	}
	c.mu.RUnlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	b, err := c.getAhead(id, first, count, in)
	if err != nil {
		return e, err
	}
	if b == nil {
		return e, &AbsentError{id, first}
	}
	return e, e.fill(b, evicted)
}

// has reports whether the seals of the blocks [first, first+count) are loaded.
func (b *blob) has(first, count uint32) bool { return groupsOf(first, count)&^b.loaded == 0 }

func (e *Extent) fill(b *blob, evicted bool) error {
	e.slot = b.slot
	for i := range e.Seals {
		seal := b.seal(e.First + uint32(i))
		if seal == nil || !evicted && b.evicted.Has(e.First+uint32(i)) {
			return &AbsentError{e.Blob, e.First + uint32(i)}
		}
		e.Seals[i] = *seal
	}
	return nil
}

// Read reads the blocks of e into dst, which must have exactly their size, and verifies and
// decrypts them. It returns ErrStale if a block fails its checksum, which means either a concurrent
// write or corruption. A second ErrStale for the same seals means corruption.
func (s *Store) Read(e Extent, dst []byte) error {
	s.arena.load.Used()
	if err := s.arena.read(e.slot, e.First, dst); errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: the arena ends before slot %d block %d", ErrCorrupt, e.slot, e.First)
	} else if err != nil {
		return err
	}
	return s.Decrypt(e, dst)
}

// InPageCache reports whether Read would not wait for the disk.
func (s *Store) InPageCache(e Extent) bool {
	return diskload.Cached(s.arena.file, diskload.Range{Off: offset(e.slot, e.First), Len: int64(len(e.Seals)) * record.BlockSize})
}

// ReadStored reads the blocks of e as they are stored, without verifying them. It keeps the kernel from
// reading ahead, because other replicas may be reading the next blocks.
func (s *Store) ReadStored(e Extent, dst []byte) error {
	if s.arena.load.Used(); s.InPageCache(e) {
		return s.arena.read(e.slot, e.First, dst)
	}
	_, err := s.arena.medium.ReadAt(dst, offset(e.slot, e.First))
	return err
}

// Decrypt verifies and decrypts the blocks of e in dst, which may come from ReadStored on any replica. Its
// errors are those of Read.
func (s *Store) Decrypt(e Extent, dst []byte) error {
	if read := s.onRead.Load(); read != nil {
		(*read)(e.Blob, meta.BitmapOf(e.First, uint32(len(e.Seals))))
	}
	return seal.InParts(len(e.Seals), func(from, to int) error {
		for i := from; i < to; i++ {
			err := s.cfg.Keys.OpenBlock(&e.Seals[i], dst[i*record.BlockSize:(i+1)*record.BlockSize])
			switch {
			case errors.Is(err, seal.ErrCorrupt):
				return fmt.Errorf("%w: blob %d block %d", ErrStale, e.Blob, e.First+uint32(i))
			case err != nil:
				return fmt.Errorf("%w: blob %d block %d: %w", ErrCorrupt, e.Blob, e.First+uint32(i), err)
			}
		}
		return nil
	})
}
