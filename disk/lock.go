package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// ErrLocked means that another process has locked the file.
var ErrLocked = errors.New("locked by another process")

// LockShared prevents other processes from locking the file with FS.Lock until the result is
// closed. It needs no write permission and does not create the file; a missing file counts as
// unlocked. It returns ErrLocked if the file is already locked.
//
// A process must not call it on a file that the same process has locked, because the kernel would
// release that lock.
func LockShared(on FS, path string) (io.Closer, error) {
	if vfs.Root(on) != vfs.Default {
		return lockMemory(on, path)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	if err != nil {
		return nil, err
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		err = fmt.Errorf("%s: %w", path, ErrLocked)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// HeldBy describes the process that holds a lock on the file, for use in messages. It returns "" if
// the holder is unknown. Like LockShared, it must not be called on a file that this process has
// locked.
func HeldBy(on FS, path string) string {
	if vfs.Root(on) != vfs.Default {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	held := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &held); err != nil || held.Type == unix.F_UNLCK {
		return ""
	}
	if held.Pid <= 0 { // the holder is in another PID namespace, or uses LockShared
		return "a process in another container, or a read-only process (remora check)"
	}
	return fmt.Sprintf("process %d", held.Pid)
}

// lockMemory implements LockShared for in-memory file systems, which other processes cannot see.
func lockMemory(on FS, path string) (io.Closer, error) {
	if _, err := on.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	l, err := on.Lock(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return l, nil
}
