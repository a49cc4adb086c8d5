package cold

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

const (
	maxRereads = 3
	coolsIn    = time.Hour // idle time after which a chunk's reread count is decremented
	trimTo     = 64 << 10  // entries that trim keeps
)

// protectedBytes returns how many of the most recently used bytes are exempt from eviction, which
// gives them a chance to be reread.
func protectedBytes(limit int64) int64 { return min(max(limit/10, 4<<20), limit/4) }

// usage is the eviction policy, which is based on S3-FIFO. Chunks that were read at most once are
// evicted first, so a scan displaces only its own data. An evicted chunk is remembered until a full
// disk's worth of other data has been evicted, so a new working set is recognized when it is read
// again.
type usage struct {
	mu       sync.Mutex
	blobs    map[record.BlobID]*use // nil while eviction and read tracking are disabled
	clock    int64                  // logical clock, incremented on each use
	ordered  int64                  // clock at the last call to order
	kept     int                    // number of entries in blobs after the last call to order
	left     int64                  // total bytes evicted so far
	ownerHot map[record.BlobID]bool // blobs that are hot on the owner

	cooled   int64 // clock when reread counts were last decayed
	warmLeft int64 // bytes of reread chunks evicted since then
}

type use struct {
	read    meta.Bitmap // blocks read since the last reread
	rereads int
	clock   int64
	warm    time.Time   // when the chunk was last used or decayed
	change  meta.Change // last change of the blob
	left    int64       // usage.left when the chunk was last seen on disk
	forget  int64       // usage.left at which a dropped chunk's reads are forgotten; 0 if not dropped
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

// promote ranks a blob above all others, as if it had just been read many times.
func (u *usage) promote(id record.BlobID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.blobs != nil {
		u.clock++
		e := u.of(id)
		e.clock, e.rereads, e.forget = u.clock, maxRereads, 0
	}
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

// setOwnerHot replaces the set of chunks that are hot on the owner.
func (u *usage) setOwnerHot(hot []store.Want) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ownerHot = make(map[record.BlobID]bool, len(hot))
	for i := range hot {
		u.ownerHot[hot[i].Blob] = true
	}
}

// usedSinceOrder reports whether a blob was used after the last call to order.
func (u *usage) usedSinceOrder(id record.BlobID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.blobs[id] != nil && u.blobs[id].clock > u.ordered
}

// evicted records that bytes of a blob were evicted. If much reread data has been evicted, the disk
// is too small for the warm set, and the reread counts of chunks that were not used in the meantime
// are decremented.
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

// dropped is like evicted, for drop-behind evictions between two rounds.
func (u *usage) dropped(id record.BlobID, bytes, limit int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.blobs[id]; e != nil && bytes > 0 {
		u.left += bytes
		e.left, e.forget = u.left, u.left+limit
	}
}

// needsPruning reports whether order should run to discard the entries of deleted files.
func (u *usage) needsPruning() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.blobs) > 2*u.kept+4096
}

// trim discards all but the trimTo most recently used entries. It replaces pruning for a volume
// without a size limit, which may have too many chunks on disk to keep an entry for each.
func (u *usage) trim() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.blobs) > trimTo {
		clocks := make([]int64, 0, len(u.blobs))
		for _, e := range u.blobs {
			clocks = append(clocks, e.clock)
		}
		slices.Sort(clocks)
		newestDropped := clocks[len(clocks)-trimTo-1]
		maps.DeleteFunc(u.blobs, func(_ record.BlobID, e *use) bool { return e.clock <= newestDropped })
	}
	u.kept = len(u.blobs)
}

type candidate struct {
	store.Want
	rereads int
	clock   int64
}

// order returns the eviction candidates, coldest first.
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

// age updates the entries with the activity since the last call to order. Writes are not reported
// to usage; they are detected from each chunk's last change.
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
