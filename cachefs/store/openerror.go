package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/seal/sealfs"
	"github.com/remora-storage/remora/disk"
)

// markCorruption wraps err in ErrCorrupt if err indicates corrupt, unreadable or missing metadata files.
func markCorruption(err error) error {
	if pebble.IsCorruptionError(err) || errors.Is(err, pebble.ErrDBDoesNotExist) || errors.Is(err, sealfs.ErrCorrupt) ||
		errors.Is(err, disk.ErrBadSector) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

// markBadSector is disk.MarkBadSector for a store that a peer can replace. Nothing can repair any other.
func (db *metaDB) markBadSector(err error) error {
	if !db.replaceable.Load() {
		return err
	}
	return disk.MarkBadSector(db.cfg.FS, db.cfg.Dir, err)
}

// openError classifies an error from opening the metadata in dir. A missing file counts as
// corruption, but other system call errors do not.
func openError(o *pebble.Options, dir string, err error) error {
	if _, peek := pebble.Peek(dir, o.FS); peek != nil && !isErrno(peek) {
		return fmt.Errorf("%w: use the version of remora that wrote it, or a newer one; nothing was changed", peek)
	}
	if isErrno(err) && !errors.Is(err, fs.ErrNotExist) {
		return markCorruption(err)
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

func isErrno(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno)
}

// checkArena returns ErrCorrupt if the arena is missing, or ends before a block that was durable at
// the checkpoint. Newer blocks may be missing, because replay rewrites them.
func (s *Store) checkArena(need int64, slots int) error {
	path := filepath.Join(s.cfg.Dir, "arena")
	info, err := s.cfg.FS.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && slots > 0:
		return fmt.Errorf("%w: data file %s is missing, but the metadata refers to %d blobs in it", ErrCorrupt, path, slots)
	case err == nil && info.Size() < need:
		return fmt.Errorf("%w: data file %s has %d bytes, but %d were synced; it was truncated or only partly copied",
			ErrCorrupt, path, info.Size(), need)
	}
	return nil // openArena will report any other error
}

// usedSlots returns the slots of all blobs, and the arena offset at which the last block ends that
// was durable at the checkpoint.
func (s *Store) usedSlots() (used []uint32, end int64, err error) {
	at := s.cfg.Checkpoint.Acceptance
	lower, upper := []byte{residencyPrefix}, []byte{residencyPrefix + 1}
	err = s.Scan(lower, upper, func(_, value []byte) error {
		r, err := decodeResidency(value)
		if err != nil {
			return err
		}
		if r.filed.Groups != 0 && !s.db.seals.Exists() {
			return fmt.Errorf("%w: %s is missing, but the metadata refers to it", ErrCorrupt,
				filepath.Join(s.cfg.Dir, SealFileName))
		}
		if s.db.seals.enabled && !s.db.seals.movable.Load() && r.movable(s.cfg.MinFiledBlocks) {
			s.db.seals.movable.Store(true)
		}
		used = append(used, r.slot)
		s.blobs.blocks.sealed.Add(int64(r.present.Count()))
		if r.last.Epoch < at.Epoch || r.last.Epoch == at.Epoch && r.last.Seq <= at.Last {
			end = max(end, r.end())
		}
		return nil
	})
	return used, end, err
}

// end returns the arena offset at which the blob's last present block ends.
func (r *residency) end() int64 {
	for i, word := range slices.Backward(r.present[:]) {
		if word != 0 {
			return offset(r.slot, uint32(64*i+bits.Len64(word)))
		}
	}
	return 0
}
