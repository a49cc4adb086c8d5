package cold

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

const (
	maxRereads = 3
	coolsIn    = time.Hour // without use, a chunk loses one of its rereads
)

// newcomers is how many bytes of what was used last stay in any case, so that they can be used again.
func protectedBytes(limit int64) int64 { return min(max(limit/10, 4<<20), limit/4) }

// usage decides what is cold, after the ideas of S3-FIFO. What was read at most once leaves first, so a scan
// pushes out only itself. A chunk that has left is remembered until as much has left as the disk holds, so
// a new working set proves itself by coming back.
type usage struct {
	mu       sync.Mutex
	blobs    map[record.BlobID]*use // nil: nothing is evicted, and nothing is noted
	clock    int64                  // counts uses
	ordered  int64                  // the clock at the last order
	kept     int                    // entries after it
	left     int64                  // bytes that were evicted so far
	ownerHot map[record.BlobID]bool // hot at the owner

	cooled   int64 // the clock at the last cooling
	warmLeft int64 // bytes with rereads that were evicted since
}

type use struct {
	read    meta.Bitmap // since the last reread
	rereads int
	clock   int64
	warm    time.Time   // when it was last seen to be in use, or has cooled
	change  meta.Change // the blob's last
	left    int64       // usage.left when it was last seen on the disk
	forget  int64       // usage.left from which on a dropped one comes back as new; 0: it is none
}

func (u *usage) enable(on bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !on {
		u.blobs = nil
	} else if u.blobs == nil {
		u.blobs = map[record.BlobID]*use{}
	}
}

func (u *usage) of(id record.BlobID) *use {
	if u.blobs[id] == nil {
		u.blobs[id] = &use{left: u.left}
	}
	return u.blobs[id]
}

func (u *usage) touch(id record.BlobID) { u.read(id, meta.Bitmap{}) }

func (u *usage) read(id record.BlobID, blocks meta.Bitmap) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.blobs == nil {
		return
	}
	e := u.of(id)
	if e.forget != 0 && u.left >= e.forget {
		e.read = meta.Bitmap{}
	}
	e.forget = 0
	u.clock++
	e.clock = u.clock
	if !blocks.IsZero() && e.read.And(blocks) == blocks {
		e.read, e.rereads = meta.Bitmap{}, min(e.rereads+1, maxRereads)
	}
	e.read = e.read.Or(blocks)
}

func (u *usage) reread(id record.BlobID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.blobs[id] != nil && u.blobs[id].rereads > 0
}

func (u *usage) anyReread() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, e := range u.blobs {
		if e.rereads > 0 {
			return true
		}
	}
	return false
}

// tell replaces what is known to be hot at the owner.
func (u *usage) setOwnerHot(hot []store.Want) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ownerHot = make(map[record.BlobID]bool, len(hot))
	for i := range hot {
		u.ownerHot[hot[i].Blob] = true
	}
}

// usedSinceOrder tells that a blob is warmer than order has said.
func (u *usage) usedSinceOrder(id record.BlobID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.blobs[id] != nil && u.blobs[id].clock > u.ordered
}

// evicted notes that bytes of a blob have left. When much has left that was read again, the disk is too
// small for all that is warm: what was not used meanwhile cools.
func (u *usage) evicted(id record.BlobID, bytes, limit int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.left += bytes
	if e := u.of(id); e.rereads > 0 && bytes > 0 {
		e.rereads, u.warmLeft = 0, u.warmLeft+bytes
	}
	if u.warmLeft < limit/2 {
		return
	}
	for _, e := range u.blobs {
		if e.clock <= u.cooled {
			e.rereads = max(e.rereads-1, 0)
		}
	}
	u.warmLeft, u.cooled = 0, u.clock
}

// dropped is evicted between two orders.
func (u *usage) dropped(id record.BlobID, bytes, limit int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.blobs[id]; e != nil && bytes > 0 {
		u.left += bytes
		e.left, e.forget = u.left, u.left+limit
	}
}

// crowded tells that order should run, to forget files that were deleted.
func (u *usage) needsPruning() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.blobs) > 2*u.kept+4096
}

type candidate struct {
	store.Want
	rereads int
	clock   int64
}

// order returns the chunks that may leave, the coldest first.
func (u *usage) order(resident []store.Want, limit int64, now time.Time) []candidate {
	all := u.age(resident, limit, now)
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.clock, b.clock), cmp.Compare(a.Last.Epoch, b.Last.Epoch),
			cmp.Compare(a.Last.Seq, b.Last.Seq))
	})
	for space := protectedBytes(limit); len(all) > 0 && space >= all[len(all)-1].Bytes(); all = all[:len(all)-1] {
		space -= all[len(all)-1].Bytes()
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.rereads, b.rereads) })
	return all
}

// age takes in what has happened since the last order. Writes are not told; they show in the chunks' rows.
func (u *usage) age(resident []store.Want, limit int64, now time.Time) []candidate {
	all, kept := make([]candidate, len(resident)), make(map[record.BlobID]*use, len(resident))
	u.mu.Lock()
	defer u.mu.Unlock()
	for i, w := range resident {
		e := u.of(w.Blob)
		if e.change != w.Last || e.clock > u.ordered {
			e.change, e.clock, e.warm = w.Last, max(e.clock, u.ordered), now
		} else if idle := now.Sub(e.warm); idle >= coolsIn {
			e.rereads, e.warm = max(e.rereads-int(idle/coolsIn), 0), now
		}
		e.left, kept[w.Blob], all[i] = u.left, e, candidate{w, e.rereads, e.clock}
		if u.ownerHot[w.Blob] {
			all[i].rereads = max(e.rereads, 1)
		}
	}
	for id, e := range u.blobs {
		if u.left-e.left < limit && !e.read.IsZero() && len(kept) < 2*len(resident) {
			kept[id] = e
		}
	}
	u.blobs, u.kept, u.ordered = kept, len(kept), u.clock
	return all
}
