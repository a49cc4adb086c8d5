package cachefs

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// maxListings limits the number of directories in listings.
const maxListings = 4096

// listings holds, for each directory that is being listed, the first cookie that was unused when
// the most recent listing began. Later entries are not listed, so a listing ends even if its caller
// creates an entry for each one that it sees.
//
// Directory handles have no state, so concurrent listings share the limit. Losing a limit is
// harmless, because the one that replaces it is higher.
type listings struct {
	mu     sync.Mutex
	limits map[meta.Ino]uint64
}

// limit returns the cookie at which a listing stops that continues after the given cookie. next is
// the volume's first unused cookie.
func (l *listings) limit(dir meta.Ino, after, next uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit, ok := l.limits[dir]
	if ok && after > 0 {
		return limit
	}
	if !ok {
		evictIfFull(l.limits, maxListings)
	}
	l.limits[dir] = next
	return next
}

// end records that a listing has no more entries.
func (l *listings) end(dir meta.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.limits, dir)
}
