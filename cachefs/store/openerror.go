package store

import (
	"errors"
	"fmt"
	"io/fs"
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
