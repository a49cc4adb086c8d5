package disk

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Extender keeps the size of a sparse file ahead of its writes. XFS allocates at least 64 KiB for a write
// that extends a file, and keeps the excess once a later write has passed it. A nil *Extender does nothing.
type Extender struct {
	fd int

	mu   sync.Mutex
	size int64
}

// maxExtension limits how far a file's size is ahead. Each extension waits for dirty pages at the old end.
const maxExtension = 1 << 30

// NewExtender returns nil unless f is on XFS. Writes up to size do not extend it.
func NewExtender(f File, size int64) *Extender {
	var fs unix.Statfs_t
	if f.Fd() == vfs.InvalidFd || unix.Fstatfs(int(f.Fd()), &fs) != nil || fs.Type != unix.XFS_SUPER_MAGIC {
		return nil
	}
	return &Extender{fd: int(f.Fd()), size: size}
}

// Cover prepares for writes that end at or before end.
func (e *Extender) Cover(end int64) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if end > e.size {
		e.size = end + min(end/8, maxExtension)
		// Unlike ftruncate, this cannot shorten the file. The write also works without it.
		_ = unix.Fallocate(e.fd, 0, e.size-1, 1)
	}
}
