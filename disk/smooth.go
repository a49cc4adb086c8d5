package disk

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// pieceBytes is the most that a smoothed write has in the disk's queue and write cache.
	pieceBytes = 128 << 10
	// smoothingLimit is how long one write continues in pieces. It bounds the cost of smoothing on a
	// disk whose flushes are slow.
	smoothingLimit = 40 * time.Millisecond
)

// WriteSmoothly is like WriteAt, but writes small pieces, each through the disk's write cache. A sync
// by another process then waits for one piece instead of all of b. The file must still be synced.
func (w *DirectWriter) WriteSmoothly(b []byte, off int64) (int, error) {
	return w.write(b, off, func(f *os.File, b []byte, off int64) (int, error) {
		done, err := inPieces(b, off, func(b []byte, off int64) (int, error) { return writeThrough(f, b, off) })
		if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, unix.EINTR) {
			return done, err
		}
		n, err := f.WriteAt(b[done:], off+int64(done))
		return done + n, err
	})
}

// inPieces writes b piece by piece for at most smoothingLimit, and returns the length that it wrote.
func inPieces(b []byte, off int64, writeAt func([]byte, int64) (int, error)) (done int, _ error) {
	for start := time.Now(); done < len(b) && time.Since(start) < smoothingLimit; {
		n, err := writeAt(b[done:min(done+pieceBytes, len(b))], off+int64(done))
		if err != nil {
			return done, err
		}
		done += n
	}
	return done, nil
}

// writeThrough writes b to the medium. Unlike fdatasync, it does not wait for the rest of the file.
// The kernel reports a writeback error once to each descriptor, so this call cannot hide one from the
// descriptor that syncs the file.
func writeThrough(f *os.File, b []byte, off int64) (n int, err error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}
	if raw.Control(func(fd uintptr) { n, err = unix.Pwritev2(int(fd), [][]byte{b}, off, unix.RWF_DSYNC) }) != nil {
		return 0, os.ErrClosed
	}
	return max(n, 0), os.NewSyscallError("pwritev2", err)
}
