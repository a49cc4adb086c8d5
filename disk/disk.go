// Package disk is the only interface through which Remora accesses a disk. It is Pebble's vfs.FS,
// plus the few operations that vfs does not offer. The journal, the arena (a replica's data file)
// and the metadata store can therefore all run on a crashable in-memory file system, or with
// injected faults.
package disk

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// FS is the file system interface.
type FS = vfs.FS

// File is an open file.
type File = vfs.File

// WriteCategory and OpenOption are parameter types of FS methods.
type (
	WriteCategory = vfs.DiskWriteCategory
	OpenOption    = vfs.OpenOption
)

// OS is the operating system's file system.
var OS FS = vfs.Default

// Category is the category of Remora's writes in Pebble's disk statistics.
const Category = vfs.WriteCategoryUnspecified

// PunchHole releases the disk blocks of a range, which then reads as zeros. It does nothing if the
// file has no descriptor or the file system cannot punch holes; the only consequence is that the
// space stays in use.
func PunchHole(f File, off, n int64) error {
	if p, ok := f.(interface{ PunchHole(off, n int64) error }); ok {
		return p.PunchHole(off, n)
	}
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return nil
	}
	err := unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("punch hole at %d, %d bytes: %w", off, n, err)
	}
	return nil
}

// SyncDir makes the entries of a directory durable.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
