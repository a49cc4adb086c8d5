package diskload

import (
	"fmt"
	"os"
	"slices"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/disk"
)

// Range is a part of a file, in bytes.
type Range struct{ Off, Len int64 }

// Flusher writes a file's dirty pages to the disk ahead of a sync. It makes nothing durable.
//
// The kernel reports a writeback error once to each open file. A Flusher opens the file again, so that it
// cannot hide an error from the sync.
type Flusher struct {
	disk *Disk
	file *os.File
}

// OpenFlusher returns a Flusher for f, or nil if f has no descriptor.
func (d *Disk) OpenFlusher(f disk.File) *Flusher {
	if f.Fd() == vfs.InvalidFd {
		return nil
	}
	file, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if err != nil {
		return nil
	}
	return &Flusher{d, file}
}

// Flush writes the dirty pages of all ranges concurrently in the next gap between commits, and waits for them.
// It leaves errors to the sync.
func (f *Flusher) Flush(ranges ...Range) {
	f.disk.awaitGap()
	f.Write(ranges...)
}

// Write is like Flush, but does not wait for a gap.
func (f *Flusher) Write(ranges ...Range) {
	for _, step := range []int{unix.SYNC_FILE_RANGE_WRITE, unix.SYNC_FILE_RANGE_WAIT_AFTER} {
		for _, r := range ranges {
			_ = unix.SyncFileRange(int(f.file.Fd()), r.Off, r.Len, step)
		}
	}
}

// Close closes the second descriptor.
func (f *Flusher) Close() { _ = f.file.Close() } // nothing was written through it

// Uncache removes the clean pages of a range from the page cache. It is only a hint.
func Uncache(f disk.File, r Range) {
	if f.Fd() != vfs.InvalidFd && r.Len > 0 {
		_ = unix.Fadvise(int(f.Fd()), r.Off, r.Len, unix.FADV_DONTNEED)
	}
}

// Cached reports whether the page cache has all of a range. Unlike a read with RWF_NOWAIT, it starts no I/O.
func Cached(f disk.File, r Range) bool {
	if f.Fd() == vfs.InvalidFd {
		return false
	}
	page := os.Getpagesize()
	from := r.Off &^ int64(page-1)
	mapping, err := unix.Mmap(int(f.Fd()), from, int(r.Off+r.Len-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Munmap(mapping) }() // fails only for memory that Mmap did not return
	resident := make([]byte, (len(mapping)+page-1)/page)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapping[0])), uintptr(len(mapping)),
		uintptr(unsafe.Pointer(&resident[0])))
	return errno == 0 && !slices.ContainsFunc(resident, func(b byte) bool { return b&1 == 0 })
}
