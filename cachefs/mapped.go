package cachefs

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// mappedFiles tracks the files that applications have written through shared memory mappings. The
// stored times of such a file are stale until the kernel writes back its dirty pages. A stat
// therefore compares a few cached pages with the stored content, starting at the lowest page ever
// written. Databases keep a header there that changes with every update.
type mappedFiles struct {
	some  atomic.Bool
	mu    sync.Mutex
	files map[meta.Ino]mappedFile
}

type mappedFile struct {
	first uint64 // byte offset of the lowest page that was written
	asked time.Time
	store unwrittenStore
}

// unwrittenStore describes modified pages that the kernel has not written back.
type unwrittenStore struct {
	seen     meta.Time // when the pages were first seen with this checksum; zero if there are none
	checksum uint32
	ctime    meta.Time // of the inode at that time; any later change of the inode takes precedence
}

const (
	mappedBytes = 4 * record.BlockSize
	// MappedFor is how long the attributes of a memory-mapped file may be cached. It is also the
	// minimum interval between two inspections of the file's cached pages.
	MappedFor = time.Second / 2
	// maxMappedFiles limits the number of files in mappedFiles.
	maxMappedFiles = 4096
)

// stored records that the kernel has written back mapped pages starting at off.
func (m *mappedFiles) stored(ino meta.Ino, off uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[ino]
	if ok && f.first <= off {
		return
	}
	if !ok {
		evictIfFull(m.files, maxMappedFiles)
	}
	f.first = off
	m.files[ino] = f
	m.some.Store(true)
}

func (m *mappedFiles) get(ino meta.Ino) (mappedFile, bool) {
	if !m.some.Load() {
		return mappedFile{}, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[ino]
	return f, ok
}

func (m *mappedFiles) has(ino meta.Ino) bool {
	_, ok := m.get(ino)
	return ok
}

// describe sets a.Mapped, and advances the times of a if the file has modified pages.
func (m *mappedFiles) describe(a *Attr) {
	var f mappedFile
	f, a.Mapped = m.get(a.Ino)
	if f.store.seen != (meta.Time{}) && f.store.ctime == a.Ctime {
		a.Mtime, a.Ctime = f.store.seen, f.store.seen
	}
}

// Mapped returns the byte range of a memory-mapped file whose cached pages should be passed to
// CompareCached before the file's timestamps are reported. The range is empty (from == to) if there
// is none. A file's range is returned at most once per MappedFor.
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

// CompareCached compares pages from the kernel's cache with the stored content at off. If they
// differ, the file's mtime and ctime are reported as the current time until the inode next changes.
// CompareCached writes no record, and ignores content that it cannot read from the local replica.
func (fs *FS) CompareCached(ino meta.Ino, off uint64, cached []byte) {
	fs.mu.RLock()
	in, err := fs.view.inode(ino)
	fs.mu.RUnlock()
	if err != nil {
		return
	}
	stored := make([]byte, len(cached))
	n, err := fs.read(nil, ino, off, stored)
	if err != nil || bytes.Equal(stored[:n], cached[:n]) {
		return
	}
	fs.mappedFiles.modified(ino, unwrittenStore{
		seen: meta.TimeOf(fs.cfg.Now()), checksum: record.Checksum(cached), ctime: in.Ctime,
	})
}

// modified records s, unless the same pages were seen before.
func (m *mappedFiles) modified(ino meta.Ino, s unwrittenStore) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[ino]
	if ok && (f.store.checksum != s.checksum || f.store.ctime != s.ctime) {
		f.store = s
		m.files[ino] = f
	}
}
