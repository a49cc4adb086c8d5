package cachefs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// mappedFiles tracks the files that applications have written through shared memory mappings. The
// times and block count of such a file are stale until the kernel writes back its dirty pages, so a
// stat first triggers writeback. That also evicts the pages from the page cache, so it is limited
// to a few pages, starting at the lowest page ever written. Databases keep a header there that
// changes with every update.
type mappedFiles struct {
	some  atomic.Bool
	mu    sync.Mutex
	files map[meta.Ino]mappedFile
}

type mappedFile struct {
	first uint64 // byte offset of the lowest page that was written
	asked time.Time
}

const (
	mappedBytes = 4 * record.BlockSize
	// MappedFor is how long the attributes of a memory-mapped file may be cached. It is also the
	// minimum interval between two forced writebacks of the file.
	MappedFor = time.Second / 2
)

// stored records that the kernel has written back mapped pages starting at off.
func (m *mappedFiles) stored(ino meta.Ino, off uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[ino]
	if ok && f.first <= off {
		return
	}
	if !ok && len(m.files) >= maxTrackedFiles {
		for other := range m.files {
			delete(m.files, other)
			break
		}
	}
	f.first = off
	m.files[ino] = f
	m.some.Store(true)
}

func (m *mappedFiles) has(ino meta.Ino) bool {
	if !m.some.Load() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.files[ino]
	return ok
}

// Mapped returns the byte range of a memory-mapped file that the kernel must write back before the
// file's timestamps are reported. The range is empty (from == to) if there is none. A file's range
// is returned at most once per MappedFor.
func (fs *FS) Mapped(ino meta.Ino) (from, to uint64) {
	return fs.mappedFiles.due(ino, fs.cfg.Now)
}

// due implements FS.Mapped. It reads the clock only if some file has been written through a mapping.
func (m *mappedFiles) due(ino meta.Ino, clock func() time.Time) (from, to uint64) {
	if !m.some.Load() {
		return 0, 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[ino]
	now := clock()
	if !ok || now.Sub(f.asked).Abs() < MappedFor {
		return 0, 0
	}
	f.asked = now
	m.files[ino] = f
	return f.first, f.first + mappedBytes
}
