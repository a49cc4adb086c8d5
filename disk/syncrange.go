package disk

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// SyncRange is like SyncData, but need not write the file's dirty pages outside a range. f must be open
// for reading and writing. As with SyncData, a failed call must not be retried.
func SyncRange(f File, off, n int64) error {
	if r, ok := f.(interface{ SyncRange(off, n int64) error }); ok {
		return r.SyncRange(off, n)
	}
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return f.SyncData()
	}
	// msync is the only system call that runs fdatasync on a range. sync_file_range writes neither
	// metadata nor the disk's cache. The mapping is never accessed.
	from := off &^ int64(os.Getpagesize()-1)
	mapping, err := unix.Mmap(int(fd), from, int(off+n-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return f.SyncData()
	}
	return errors.Join(os.NewSyscallError("msync", unix.Msync(mapping, unix.MS_SYNC)), unix.Munmap(mapping))
}
