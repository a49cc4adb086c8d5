package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Medium reads an open file as the disk has it (O_DIRECT). What the page cache holds says nothing about the disk: not whether it has rotted, nor
// whether it got what a sync that failed should have written. What the cache has and the disk has not yet is written first.
//
// Some file systems have no such reads (tmpfs, encrypted files, some overlays): there Medium has the kernel forget the range, as far as it does
// that, and reads as usual. Cached says so.
type Medium struct {
	file   File
	memory inMemory // of tests; nil: a real file
	fd     int      // for O_DIRECT; -1: there is none
	spare  *sync.Pool
	cached atomic.Pointer[string]
}

// inMemory is a file of a disk that tests have in memory.
type inMemory interface {
	ReadMedium(b []byte, off int64) (int, error)
}

const (
	mediumBytes = 256 << 10 // of a buffer, and so of a read that is not aligned
	largestPage = 2 << 20   // that the page cache has: it drops whole ones only, and they are aligned to their size
)

// OpenMedium opens it beside f, which must stay open for as long.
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

// directReads asks what open(2) does not tell: a file system may take O_DIRECT and read through its cache all the same.
func directReads(fd int) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC) {
		return errors.New("the file is on an in-memory file system")
	}
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	if err != nil || st.Mask&unix.STATX_DIOALIGN == 0 { // an older kernel, or a file system that does not say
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

// Cached says why what was read may have come from memory; empty: it came from the disk.
func (m *Medium) Cached() string {
	if why := m.cached.Load(); why != nil {
		return *why
	}
	return ""
}

// ReadAt is io.ReaderAt's.
func (m *Medium) ReadAt(b []byte, off int64) (n int, err error) {
	if m.memory != nil {
		return m.memory.ReadMedium(b, off)
	}
	for m.fd >= 0 && m.Cached() == "" && n < len(b) {
		got, err := m.direct(b[n:], off+int64(n))
		if n += got; errors.Is(err, unix.EINVAL) { // it must be aligned otherwise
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
		from := (off + int64(n)) &^ (largestPage - 1)
		_ = unix.Fadvise(int(fd), from, off+int64(len(b))-from+largestPage, unix.FADV_DONTNEED) // advice: Cached has said what it is worth
	}
	got, err := m.file.ReadAt(b[n:], off+int64(n))
	return n + got, err
}

// direct reads the beginning of b.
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

// pread returns io.EOF with what is before the end of the file.
func (m *Medium) pread(b []byte, off int64) (int, error) {
	for {
		n, err := unix.Pread(m.fd, b, off)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 0, fmt.Errorf("read %d bytes at offset %d with direct I/O: %w", len(b), off, err)
		case n%alignment != 0 || n == 0:
			return n, io.EOF
		default:
			return n, nil
		}
	}
}

// Close closes what OpenMedium opened; the file stays open.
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

// Harden makes what was read of a file durable: whoever wrote it may have died of a sync that failed, and then the kernel shows pages that the disk
// has not got. It syncs and looks. What the disk lacks is written anew, into punched blocks: ext4 (Linux 6.18: tried) may have pages over
// blocks that it holds for never written, syncs them without an error, and reads zeros after the next mount.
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
