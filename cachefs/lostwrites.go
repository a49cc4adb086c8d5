package cachefs

import (
	"fmt"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// lostWrites is the set of files that have lost data written through a memory mapping.
type lostWrites struct {
	mu    sync.Mutex
	files map[meta.Ino]bool
}

// add inserts ino and reports whether it was not in the set yet.
func (l *lostWrites) add(ino meta.Ino) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := !l.files[ino]
	l.files[ino] = true
	return first
}

func (l *lostWrites) has(ino meta.Ino) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.files[ino]
}

// recordLostWrite records that the writeback of a memory-mapped page failed. The kernel does not
// retry it, so every later fsync of the file must fail.
func (fs *FS) recordLostWrite(ino meta.Ino, off uint64, n int, err error) {
	if fs.lostWrites.add(ino) {
		fs.cfg.Logger.Error("write to a memory-mapped file was lost; fsync and msync of the file will now fail",
			"inode", ino, "offset", off, "bytes", n, "err", err)
	}
}

// MappedWriteError returns an error that wraps EIO if the file has lost data that was written
// through a memory mapping.
func (fs *FS) MappedWriteError(ino meta.Ino) error {
	if fs.lostWrites.has(ino) {
		return fmt.Errorf("inode %d lost data that was written through a memory mapping: %w", ino, syscall.EIO)
	}
	return nil
}
