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
	periodsPerLimit = 8                  // the age limit spans this many periods
	blobsPerPage    = record.ChunkBlocks // bits in a meta.Bitmap
	maxReadReports  = 16 << 10           // half of what a response to PeersHot can carry
)

// blobSet is a set of blobs, as one bitmap for each page of consecutive IDs. IDs are assigned in
// sequence, so the set needs little more than a bit for each chunk of a large file.
type blobSet map[uint64]meta.Bitmap

func (s blobSet) add(id record.BlobID) {
	page := s[uint64(id/blobsPerPage)]
	page.Set(uint32(id % blobsPerPage))
	s[uint64(id/blobsPerPage)] = page
}

func (s blobSet) has(id record.BlobID) bool {
	page := s[uint64(id/blobsPerPage)]
	return page.Has(uint32(id % blobsPerPage))
}

// period describes the use of a volume between the end of the previous period and its own end.
type period struct {
	end     time.Duration // on the history's clock
	written meta.Change   // the last change that the store had applied at the end
	read    blobSet
}

// history is the persistent part of lastUse.
type history struct {
	periods []period // oldest first
	current blobSet  // blobs read since the last period ended
}

// lastUse records approximately when chunks were last used, for the age limit.
//
//  1. Time is divided into periods of at least 1/periodsPerLimit of the age limit. A use counts as
//     if it happened at the end of its period, so data is never idle too early.
//  2. Reads are recorded in a set for each period. The set is discarded when the period expires,
//     which also forgets deleted files.
//  3. Writes need no record. A chunk carries its last change, and changes are ordered, so a chunk
//     is unmodified since a period ended if its change is not after the period's.
//  4. The clock is monotonic and continues across restarts; see resume.
type lastUse struct {
	mu    sync.Mutex
	after time.Duration // the age limit; 0 while nothing is recorded
	zero  time.Time     // when the clock was 0
	local bool          // an application has used the volume through this process
	history
}

// resume starts recording with a saved history, whose clock has been stopped for downtime. Downtime
// counts for at most half of the age limit. The working set therefore survives an outage of any
// length, and a replica that rarely runs still evicts.
func (u *lastUse) resume(h history, clock, downtime, after time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.history, u.after = h, after
	u.zero = time.Now().Add(-clock - min(max(downtime, 0), after/2))
}

// setLimit changes the age limit while recording. A limit of 0 stops recording.
func (u *lastUse) setLimit(after time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.after = after; after == 0 {
		u.history = history{}
	}
}

// read records that a local application has used a blob.
func (u *lastUse) read(id record.BlobID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.local = true; u.after > 0 {
		u.current.add(id)
	}
}

// advance ends the current period if it is long enough, and discards expired periods. written is
// the store's last change. advance reports whether the history has changed, or is waiting for a
// period to expire.
func (u *lastUse) advance(written meta.Change) (active bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now, n := time.Since(u.zero), len(u.periods)
	used := n == 0 || len(u.current) > 0 || u.periods[n-1].written != written
	if used && (n == 0 || now-u.periods[n-1].end >= u.after/periodsPerLimit) {
		u.periods, u.current = append(u.periods, period{now, written, u.current}), blobSet{}
	}
	expired := u.expired()
	active = used || expired != 1 || len(u.periods) > 1 || u.periods[0].read != nil
	if expired > 0 {
		u.periods = slices.Delete(u.periods, 0, expired-1)
		u.periods[0].read = nil
	}
	return active
}

// expired returns the number of periods that ended at least the age limit ago. The caller must hold
// u.mu.
func (u *lastUse) expired() (n int) {
	for cutoff := time.Since(u.zero) - u.after; n < len(u.periods) && u.periods[n].end <= cutoff; {
		n++
	}
	return n
}

// mayBeIdle reports whether the history is long enough for any chunk to be idle.
func (u *lastUse) mayBeIdle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.expired() > 0
}

// isIdle reports whether a chunk was neither read nor written within the age limit.
func (u *lastUse) isIdle(w store.Want) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	n := u.expired()
	return n > 0 && !isAfter(w.Last, u.periods[n-1].written) && !u.current.has(w.Blob) &&
		!slices.ContainsFunc(u.periods[n:], func(p period) bool { return p.read.has(w.Blob) })
}

func isAfter(a, b meta.Change) bool {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Seq, b.Seq)) > 0
}

// reports returns the recent reads as read reports (see FORMAT.md), newest first. Only the owner's
// replica has any. If there are too many, the other replicas already have the older ones, and map
// order makes each call return a different part of the rest.
func (u *lastUse) reports() (all []store.Want) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.local {
		return nil
	}
	now := time.Since(u.zero)
	for _, p := range slices.Backward(append(slices.Clone(u.periods[u.expired():]), period{end: now, read: u.current})) {
		for page, blobs := range p.read {
			if len(all) == maxReadReports {
				return all
			}
			all = append(all, store.Want{Chunk: uint64((now - p.end) / time.Second), Blob: record.BlobID(page), Blocks: blobs})
		}
	}
	return all
}

// learn records the read reports in a result of the owner's Hot, and returns the other entries.
func (u *lastUse) learn(hot []store.Want) []store.Want {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Since(u.zero)
	return slices.DeleteFunc(hot, func(w store.Want) bool {
		if w.Ino != 0 || w.Chunk >= uint64(u.after/time.Second) {
			return w.Ino == 0
		}
		read, at := u.current, now-time.Duration(w.Chunk)*time.Second
		if i := slices.IndexFunc(u.periods, func(p period) bool { return p.end >= at && p.read != nil }); i >= 0 {
			read = u.periods[i].read
		}
		read[uint64(w.Blob)] = read[uint64(w.Blob)].Or(w.Blocks)
		return true
	})
}
