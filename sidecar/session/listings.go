package session

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
)

// A listing omits the entries that were created after it began, so that it ends even if its caller
// creates an entry for each one that it sees. Its limit is the first cookie that was unused then.
//
// Directory handles have no state. The limits of a directory's unfinished listings are therefore kept
// in slots, and the offsets of a listing carry its slot above the cookie. Slot 0 leaves cookies
// unchanged. Losing a limit is harmless, because the one that replaces it is higher.
const (
	listingSlots = 8
	slotShift    = 59
	maxListed    = 4096 // limit on the number of directories in listings
)

// listings holds the slots of the directories that are being listed.
type listings struct {
	mu    sync.Mutex
	dirs  map[uint64]*[listingSlots]listingSlot
	calls uint64
}

type listingSlot struct {
	limit uint64
	used  uint64 // listings.calls at the last use; 0 if the slot is free
}

// limit returns the slot and the limit of a listing that continues at an offset. next is the volume's
// first unused cookie.
func (l *listings) limit(dir, offset, next uint64) (slot, limit uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slots := l.dirs[dir]
	if slots == nil {
		if l.dirs == nil || len(l.dirs) >= maxListed {
			l.dirs = map[uint64]*[listingSlots]listingSlot{}
		}
		slots = &[listingSlots]listingSlot{}
		l.dirs[dir] = slots
	}
	slot = offset >> slotShift % listingSlots
	if offset == 0 {
		slot = chooseSlot(slots, next)
	}
	s := &slots[slot]
	if offset == 0 || s.used == 0 {
		s.limit = next
	}
	l.calls++
	s.used = l.calls
	return slot, s.limit
}

// chooseSlot returns the slot for a new listing: one with the same limit, or else the first free one,
// or else the one that has been unused the longest.
func chooseSlot(slots *[listingSlots]listingSlot, limit uint64) (oldest uint64) {
	for n, s := range slots {
		if s.limit == limit {
			return uint64(n)
		}
		if s.used < slots[oldest].used {
			oldest = uint64(n)
		}
	}
	return oldest
}

// end frees the slot of a listing that has no more entries.
func (l *listings) end(dir, slot uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slots := l.dirs[dir]; slots != nil {
		slots[slot] = listingSlot{}
		if *slots == ([listingSlots]listingSlot{}) {
			delete(l.dirs, dir)
		}
	}
}

// listing is one READDIR or READDIRPLUS request.
type listing struct {
	s           *Session
	dir         uint64
	after       uint64 // cookie of the last entry that the caller has
	slot, limit uint64
	more        bool // an entry was found
}

func (w *worker) beginListing(in *fuse.ReadIn) listing {
	l := listing{s: w.s, dir: in.NodeId, after: in.Offset % (1 << slotShift)}
	l.slot, l.limit = w.s.listings.limit(in.NodeId, in.Offset, w.fs.NextCookie())
	return l
}

// entry converts an entry. It returns false if the listing ends before it.
func (l *listing) entry(e meta.CookieEntry) (fuse.DirEntry, bool) {
	ok := e.Cookie < l.limit
	l.more = l.more || ok
	return fuse.DirEntry{Mode: uint32(e.Type) << 12, Name: e.Name, Ino: uint64(e.Ino), Off: l.slot<<slotShift | e.Cookie}, ok
}

func (l *listing) finish() {
	if !l.more {
		l.s.listings.end(l.dir, l.slot)
	}
}
