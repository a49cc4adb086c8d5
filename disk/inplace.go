package disk

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Flags of linux/fs.h: FS_NOCOW_FL, and FS_COMPR_FL and FS_NOCOMP_FL, which btrfs has not beside it.
const (
	noCopyOnWrite = 0x00800000
	compression   = 0x00000004 | 0x00000400
)

// WriteInPlace has btrfs write over the blocks of a file where they are, and not to new ones: what is written over must not need space. It does so
// for a file that is empty, and for what is made in a directory later; a snapshot or a reflink has the next write of each block copied once.
// btrfs then keeps no checksums of the file either, so it is for what has its own. Other file systems write in place anyway.
func WriteInPlace(f File) error {
	flags, btrfs, err := flagsOf(f)
	if err != nil || !btrfs || flags&noCopyOnWrite != 0 {
		return err
	}
	flags &^= compression // alone, first
	err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
	if err == nil {
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
	if err != nil {
		return fmt.Errorf("disable copy-on-write: %w", err)
	}
	return nil
}

// WritesInPlace tells whether it does.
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

// IsNoSpace tells that the disk, or a quota, has no room: that is no damage, and passes.
func IsNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
