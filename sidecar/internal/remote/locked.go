package remote

import (
	"maps"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// lockedFiles is a superset of the files on which a client holds locks. It saves the round trips of a
// close for all other files.
type lockedFiles struct {
	mu    sync.Mutex
	known bool // the owner has listed the locks of the mount's earlier sidecars
	files map[meta.Ino]*lockedFile
}

type lockedFile struct {
	pending int    // number of lock requests in flight
	begun   uint64 // number of lock requests so far
}

func (l *lockedFiles) mayHave(ino meta.Ino) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.known || l.files[ino] != nil
}

func (l *lockedFiles) list() []meta.Ino {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.files))
}

func (l *lockedFiles) load(inos []meta.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ino := range inos {
		l.file(ino)
	}
	l.known = true
}

func (l *lockedFiles) file(ino meta.Ino) *lockedFile {
	if l.files == nil {
		l.files = map[meta.Ino]*lockedFile{}
	}
	if l.files[ino] == nil {
		l.files[ino] = &lockedFile{}
	}
	return l.files[ino]
}

// begin records a request that changes locks. A reply that reports none removes the file only if no
// other request has overlapped it, because the order of their execution is unknown.
func (l *lockedFiles) begin(ino meta.Ino) (end func(locked bool)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.file(ino)
	f.pending++
	f.begun++
	first, begun := f.pending == 1, f.begun
	return func(locked bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if f.pending--; first && f.begun == begun && !locked {
			delete(l.files, ino)
		}
	}
}
