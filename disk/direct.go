package disk

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// alignment is the alignment of buffer address, offset and length that direct I/O needs on common
// disks.
const alignment = 4096

// DirectWriter writes to an open file with O_DIRECT. For large writes that will not be read soon,
// allocating and filling the page cache costs more than the rest of the write. As with a normal
// write, nothing is durable until the file is synced.
//
// The caller needs exclusive access to the range: if a page in it is dirtied concurrently, the next
// sync of the file fails. A nil *DirectWriter writes nothing.
type DirectWriter struct {
	file  *os.File
	spare sync.Pool // reusable aligned buffers
}

// OpenDirectWriter opens a second descriptor for f with O_DIRECT. It returns nil if f has no
// descriptor or its file system does not support direct I/O.
func OpenDirectWriter(f File) *DirectWriter {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return nil
	}
	file, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return &DirectWriter{file: file}
}

// WriteAt writes the longest prefix of b that direct I/O allows, and returns its length. The caller
// must write the rest normally. WriteAt only returns errors that a normal write would also return.
func (w *DirectWriter) WriteAt(b []byte, off int64) (int, error) {
	return w.write(b, off, (*os.File).WriteAt)
}

// write passes the prefix of b that direct I/O allows to writeAt, in an aligned buffer.
func (w *DirectWriter) write(b []byte, off int64, writeAt func(*os.File, []byte, int64) (int, error)) (int, error) {
	n := len(b) / alignment * alignment
	if w == nil || n == 0 || off%alignment != 0 {
		return 0, nil
	}
	if from := b[:n]; aligned(from) {
		b = from
	} else {
		buffer, _ := w.spare.Get().(*[]byte)
		if buffer == nil || len(*buffer) < n {
			made := alignedBuffer(n)
			buffer = &made
		}
		defer w.spare.Put(buffer)
		b = (*buffer)[:copy(*buffer, from)]
	}
	n, err := writeAt(w.file, b, off)
	if errors.Is(err, unix.EINVAL) { // the device needs a different alignment
		err = nil
	}
	return n / alignment * alignment, err
}

// Close closes the O_DIRECT descriptor. The original file stays open.
func (w *DirectWriter) Close() error {
	if w == nil {
		return nil
	}
	return w.file.Close()
}

func aligned(b []byte) bool { return uintptr(unsafe.Pointer(&b[0]))%alignment == 0 }
