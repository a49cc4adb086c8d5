package disk

import (
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// PrepareRewrite must be called before a range is written again whose last sync may have failed. The
// range may read as zeros afterward.
//
// After a failed sync, ext4 can cache pages for blocks that it still considers unwritten (see Harden),
// so such blocks are punched. Blocks that the file system reports as written are kept: punching them
// would fragment the file, and wait for the disk if it discards freed blocks.
func PrepareRewrite(f File, off, n int64) error {
	if isWritten(f, off, n) {
		return nil
	}
	return PunchHole(f, off, n)
}

// These definitions are from linux/fiemap.h.
const (
	fiemapIoctl = 0xc020660b
	extentLast  = 0x1
)

// fiemap is a struct fiemap with space for one extent.
type fiemap struct {
	start, length           uint64
	flags, mapped, count, _ uint32

	extent struct {
		logical, _, length uint64
		_                  [2]uint64
		flags              uint32
		_                  [3]uint32
	}
}

// isWritten reports whether a range is known to lie in one ordinary extent, which is neither unwritten,
// delayed nor shared.
func isWritten(f File, off, n int64) bool {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return false
	}
	m := fiemap{start: uint64(off), length: uint64(n), count: 1}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, fiemapIoctl, uintptr(unsafe.Pointer(&m)))
	e := &m.extent
	return errno == 0 && m.mapped == 1 && e.flags&^extentLast == 0 &&
		e.logical <= uint64(off) && uint64(off+n) <= e.logical+e.length
}
