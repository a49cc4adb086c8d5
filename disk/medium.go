package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Medium reads an open file directly from the disk (O_DIRECT). Reads through the page cache cannot
// detect on-disk corruption, or data that a failed sync did not write. The kernel writes back dirty
// pages before a direct read.
//
// Some file systems do not support direct reads (tmpfs, encrypted files, some overlays). On those,
// Medium asks the kernel to drop the range from the cache and then reads normally. Cached reports
// when this is the case.
type Medium struct {
	file   File
	memory inMemory // set for in-memory test files; nil for real files
	fd     int      // the O_DIRECT descriptor, or -1 if there is none
	spare  *sync.Pool
	cached atomic.Pointer[string]
}

// inMemory is implemented by the files of an in-memory test disk.
type inMemory interface {
	ReadMedium(b []byte, off int64) (int, error)
}

const mediumBytes = 256 << 10 // size of the bounce buffer for unaligned reads

// largestFolio returns an upper bound for the size of a folio in the page cache: the memory that one
// page of 8-byte page table entries maps. The kernel drops only whole folios, which are aligned to
// their size.
func largestFolio() int64 {
	pageSize := int64(os.Getpagesize())
	return pageSize / 8 * pageSize
}

// OpenMedium returns a Medium for f. f must stay open until the Medium is closed.
func OpenMedium(f File) *Medium {
	return openMedium(f, newSpare())
}

func newSpare() *sync.Pool {
	return &sync.Pool{New: func() any { b := alignedBuffer(mediumBytes); return &b }}
}

func openMedium(f File, spare *sync.Pool) *Medium {
	m := &Medium{file: f, fd: -1, spare: spare}
	for inner := f; m.memory == nil; {
		m.memory, _ = inner.(inMemory)
		w, ok := inner.(interface{ Unwrap() File })
		if !ok {
			break
		}
		inner = w.Unwrap()
	}
	fd := f.Fd()
	if m.memory != nil || fd == vfs.InvalidFd {
		return m
	}
	err := directReads(int(fd))
	if err == nil {
		m.fd, err = unix.Open(fmt.Sprintf("/proc/self/fd/%d", fd), unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		m.fd = -1
		m.fallBackToCache(err)
	}
	return m
}

// directReads returns an error if direct reads of fd would use the page cache. open(2) does not
// reveal this, because a file system may accept O_DIRECT and ignore it.
func directReads(fd int) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC) {
		return errors.New("the file is on an in-memory file system")
	}
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	if err != nil || st.Mask&unix.STATX_DIOALIGN == 0 { // an older kernel, or a file system that does not report it
		return nil
	}
	if st.Dio_offset_align == 0 || max(st.Dio_offset_align, st.Dio_mem_align) > alignment {
		return errors.New("the file system does not support direct I/O for this file")
	}
	return nil
}

func (m *Medium) fallBackToCache(why error) {
	text := why.Error()
	m.cached.CompareAndSwap(nil, &text)
}

// Cached returns the reason why reads may have come from the page cache, or "" if they came from
// the disk.
func (m *Medium) Cached() string {
	if why := m.cached.Load(); why != nil {
		return *why
	}
	return ""
}

// ReadAt implements io.ReaderAt.
func (m *Medium) ReadAt(b []byte, off int64) (n int, err error) {
	if m.memory != nil {
		return m.memory.ReadMedium(b, off)
	}
	for m.fd >= 0 && m.Cached() == "" && n < len(b) {
		got, err := m.direct(b[n:], off+int64(n))
		if n += got; errors.Is(err, unix.EINVAL) { // the device needs a different alignment
			m.fallBackToCache(err)
			break
		}
		if err != nil {
			return n, err
		}
	}
	if n == len(b) {
		return n, nil
	}
	if fd := m.file.Fd(); fd != vfs.InvalidFd {
		from := (off + int64(n)) &^ (largestFolio() - 1)
		// This is best effort. Cached already reports that the data may come from memory.
		_ = unix.Fadvise(int(fd), from, off+int64(len(b))-from+largestFolio(), unix.FADV_DONTNEED)
	}
	got, err := m.file.ReadAt(b[n:], off+int64(n))
	return n + got, err
}

// direct reads a prefix of b with direct I/O, through a bounce buffer if the read is unaligned.
func (m *Medium) direct(b []byte, off int64) (int, error) {
	skip := int(off % alignment)
	if skip == 0 && len(b) >= alignment && aligned(b) {
		return m.pread(b[:len(b)/alignment*alignment], off)
	}
	spare := m.spare.Get().(*[]byte)
	defer m.spare.Put(spare)
	buffer := *spare
	n, err := m.pread(buffer[:min(len(buffer), (skip+len(b)+alignment-1)/alignment*alignment)], off-int64(skip))
	if n <= skip {
		if err == nil {
			err = io.EOF
		}
		return 0, err
	}
	n = copy(b, buffer[skip:n])
	if n < len(b) && errors.Is(err, io.EOF) {
		return n, err
	}
	return n, nil
}

// pread reads from the O_DIRECT descriptor. At the end of the file, it returns io.EOF along with
// the bytes read.
func (m *Medium) pread(b []byte, off int64) (int, error) {
	for {
		n, err := unix.Pread(m.fd, b, off)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 0, &os.PathError{Op: "read", Path: fmt.Sprintf("%d bytes at offset %d with direct I/O", len(b), off), Err: err}
		case n%alignment != 0 || n == 0:
			return n, io.EOF
		default:
			return n, nil
		}
	}
}

// Close closes the O_DIRECT descriptor. The original file stays open.
func (m *Medium) Close() error {
	if m.fd < 0 {
		return nil
	}
	return unix.Close(m.fd)
}

func alignedBuffer(n int) []byte {
	b := make([]byte, n+alignment)
	return b[-uintptr(unsafe.Pointer(&b[0]))%alignment:][:n:n]
}

// Harden ensures that b, which was read from f at off, is durable. The previous writer may have
// crashed after a failed sync, in which case the page cache has data that the disk does not.
//
// Harden syncs the file and compares b with a direct read. If they differ, it punches the range and
// rewrites it. The punch is needed because ext4 (observed on Linux 6.18) can cache pages for blocks
// that it still considers unwritten. It syncs such pages without an error, but they read as zeros
// after the next mount.
func Harden(f File, b []byte, off int64) error {
	m := OpenMedium(f)
	err := m.harden(b, off)
	return errors.Join(err, m.Close())
}

func (m *Medium) harden(b []byte, off int64) error {
	have := alignedBuffer(len(b))
	for try := 0; ; try++ {
		if err := m.file.SyncData(); err != nil {
			return err
		}
		if _, err := m.ReadAt(have, off); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if bytes.Equal(have, b) {
			return nil
		}
		if try == 2 {
			return fmt.Errorf("disk did not persist %d bytes written at offset %d", len(b), off)
		}
		if err := PunchHole(m.file, off, int64(len(b))); err != nil {
			return err
		}
		if _, err := m.file.WriteAt(b, off); err != nil {
			return err
		}
	}
}
