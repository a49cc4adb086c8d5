package disk

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// These flags come from linux/fs.h: FS_NOCOW_FL, and FS_COMPR_FL and FS_NOCOMP_FL, which btrfs does
// not allow in combination with FS_NOCOW_FL.
const (
	noCopyOnWrite = 0x00800000
	compression   = 0x00000004 | 0x00000400
)

// WriteInPlace disables copy-on-write on btrfs, so that overwrites need no free space. It takes
// effect on an empty file, or on the files that are later created in a directory. After a btrfs
// snapshot or reflink, each block is still copied on its next write. btrfs keeps no checksums for
// such files, so use WriteInPlace only for data that has its own. On other file systems it does
// nothing.
func WriteInPlace(f File) error {
	flags, btrfs, err := flagsOf(f)
	if err != nil || !btrfs || flags&noCopyOnWrite != 0 {
		return err
	}
	// The compression flags must be cleared first, in a separate call.
	flags &^= compression
	err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
	if err == nil {
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
	if err != nil {
		return fmt.Errorf("disable copy-on-write: %w", err)
	}
	return nil
}

// WritesInPlace reports whether f is overwritten in place, which is false only on btrfs with
// copy-on-write enabled.
func WritesInPlace(f File) (bool, error) {
	flags, btrfs, err := flagsOf(f)
	return !btrfs || flags&noCopyOnWrite != 0, err
}

func flagsOf(f File) (flags uint32, btrfs bool, err error) {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return 0, false, nil
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &fs); err != nil || fs.Type != unix.BTRFS_SUPER_MAGIC {
		return 0, false, err
	}
	if flags, err = unix.IoctlGetUint32(int(fd), unix.FS_IOC_GETFLAGS); err != nil {
		return 0, true, fmt.Errorf("check whether copy-on-write is disabled: %w", err)
	}
	return flags, true, nil
}

// IsNoSpace reports whether err means that the disk is full or a quota is exceeded. Such errors are
// temporary and do not indicate corruption.
func IsNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
