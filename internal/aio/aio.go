// Package aio writes to a file with Linux's asynchronous direct I/O, so that the caller can prepare the
// next write while the disk is busy.
//
// A write that has started survives the death of the process: the kernel has pinned its memory, and
// completes it before it closes the process's files. As with any write, it is durable only after a sync.
package aio

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/disk"
)

const (
	// depth is the number of writes that may be in flight.
	depth = 8
	// alignment is what direct I/O needs of the address, the offset and the length on common disks.
	alignment = 4096
	// growth is how far the file is extended beyond a write. A write that extends it is synchronous.
	growth = 64 << 20
)

// Writer writes to an open file. It is safe for concurrent use. A nil *Writer starts no write.
type Writer struct {
	file *os.File // opened with O_DIRECT

	reaping sync.Mutex // held while waiting for completions; taken before mu

	mu       sync.Mutex
	context  uintptr // 0 until the first write
	disabled bool    // the kernel or the file system does not support the writes
	size     int64   // lower bound on the size of the file
	started  uint64  // number of writes so far
	inFlight []write // in the order of their start
	err      error   // of the first write that failed
}

type write struct {
	number uint64
	data   []byte
	off    int64
	done   func()
}

// Open opens a second descriptor for f. It returns nil if f has no descriptor or does not support direct
// I/O.
func Open(f disk.File) *Writer {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return nil
	}
	file, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return &Writer{file: file}
}

// Start starts writing data at off, and reports whether it did. If not, the caller must write the data
// itself. Otherwise, data must not change until a later call of w has called done, nothing else may
// access the range until then, and Wait reports any error. The file may grow beyond the write.
func (w *Writer) Start(data []byte, off int64, done func()) bool {
	if w == nil || len(data) == 0 || (uintptr(unsafe.Pointer(&data[0]))|uintptr(len(data))|uintptr(off))%alignment != 0 {
		return false
	}
	w.waitUntil(func() bool { return len(w.inFlight) < depth })
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil || len(w.inFlight) == depth || !w.prepare(off+int64(len(data))) {
		return false
	}
	if submit(w.context, w.file.Fd(), w.started+1, data, off) != nil {
		return false
	}
	w.started++
	w.inFlight = append(w.inFlight, write{w.started, data, off, done})
	return true
}

// prepare creates the kernel's context and extends the file to at least end. w.mu must be held.
func (w *Writer) prepare(end int64) (ok bool) {
	if w.context == 0 && !w.disabled {
		var err error
		w.context, err = setup(depth)
		w.disabled = err != nil
	}
	if w.disabled || end <= w.size {
		return !w.disabled
	}
	info, err := w.file.Stat()
	if err != nil {
		return false
	}
	if w.size = info.Size(); end <= w.size {
		return true
	}
	// Unlike ftruncate, this cannot shorten a file that another descriptor has just extended.
	if err := unix.Fallocate(int(w.file.Fd()), 0, end+growth-alignment, alignment); err != nil {
		w.disabled = errors.Is(err, unix.EOPNOTSUPP)
		return false
	}
	w.size = end + growth
	return true
}

// Wait waits for the writes that have started before the call. Once a write has failed, Wait always
// returns its error.
func (w *Writer) Wait() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	last := w.started
	w.mu.Unlock()
	return w.waitUntil(func() bool { return len(w.inFlight) == 0 || w.inFlight[0].number > last })
}

// WaitFor is like Wait, for the writes that overlap n bytes at off.
func (w *Writer) WaitFor(off, n int64) error {
	if w == nil {
		return nil
	}
	return w.waitUntil(func() bool {
		return !slices.ContainsFunc(w.inFlight, func(x write) bool { return x.off < off+n && off < x.off+int64(len(x.data)) })
	})
}

// waitUntil handles completions until reached returns true. It calls reached with w.mu held.
func (w *Writer) waitUntil(reached func() bool) error {
	check := func() (bool, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return reached(), w.err
	}
	for {
		if ok, err := check(); ok {
			return err
		}
		w.reaping.Lock()
		var err error
		if ok, _ := check(); !ok {
			err = w.reap()
		}
		w.reaping.Unlock()
		if err != nil {
			return err
		}
	}
}

// reap waits for at least one completion. w.reaping must be held, and a write must be in flight.
func (w *Writer) reap() error {
	var events [depth]event
	n, err := getEvents(w.context, events[:])
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events[:n] {
		i := slices.IndexFunc(w.inFlight, func(x write) bool { return x.number == e.data })
		x := w.inFlight[i]
		if err := w.finish(x, e.result); err != nil && w.err == nil {
			w.err = fmt.Errorf("write %d bytes at offset %d: %w", len(x.data), x.off, err)
		}
		w.inFlight = slices.Delete(w.inFlight, i, i+1)
		x.done()
	}
	return err
}

// finish returns the error of a completed write. It repeats a write that was short or found no space.
func (w *Writer) finish(x write, result int64) error {
	switch err := unix.Errno(-result); {
	case result == int64(len(x.data)):
		return nil
	case result < 0 && !disk.IsNoSpace(err) && err != unix.EAGAIN:
		return err
	}
	n, err := w.file.WriteAt(x.data, x.off)
	if err == nil && n < len(x.data) {
		err = io.ErrShortWrite
	}
	return err
}

// Close waits for all writes and closes the second descriptor. It does not return their errors.
func (w *Writer) Close() error {
	if w == nil {
		return nil
	}
	_ = w.Wait()
	if w.context != 0 {
		destroy(w.context)
	}
	return w.file.Close()
}
