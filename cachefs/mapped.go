package cachefs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// mapped are the files to which programs have stored through shared maps. Their times and blocks are old until the kernel writes back what was
// stored last, so who looks at them has it asked. That makes it drop the pages from its cache, and is only worth it for few: those from the first one
// on that was ever stored to. Databases begin with what changes whenever anything does.
type mappedFiles struct {
	some  atomic.Bool
	mu    sync.Mutex
	files map[meta.Ino]mappedFile
}

type mappedFile struct {
	first uint64 // page, in bytes
	asked time.Time
}

const (
	mappedBytes = 4 * record.BlockSize
	// MappedFor is how long the attributes of a file that programs have mapped may be believed, and the least time between two questions.
	MappedFor = time.Second / 2
)

// stored notes that the kernel has written back what begins at off.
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

// Mapped returns the part of a file that the kernel is to be asked for before somebody is told how old the file is: from and to are equal if none.
// It is not named again for a moment.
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
