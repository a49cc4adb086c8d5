package session

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// maxRemovedDirs limits the entries of removedDirs.
const maxRemovedDirs = 1024

// removedDirs remembers the threads that got ESTALE for a directory that another client has removed. The
// kernel then resolves the path again, which finds a directory that has replaced it. If the call was relative
// to an open directory, the same request arrives again, and must fail as it would on a local file system.
type removedDirs struct {
	mu   sync.Mutex
	told map[threadInDir]bool
}

type threadInDir struct {
	dir meta.Ino
	pid uint32
}

// isRetry records a request in a removed directory, and reports whether its thread has made another.
func (r *removedDirs) isRetry(dir meta.Ino, pid uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.told == nil || len(r.told) >= maxRemovedDirs {
		r.told = map[threadInDir]bool{}
	}
	told := r.told[threadInDir{dir, pid}]
	r.told[threadInDir{dir, pid}] = true
	return told
}
