package journal

import (
	"slices"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/diskload"
)

// Syncs run one at a time, but the disk can write several batches at once. Batch.Write writes a
// batch ahead of its sync, and SyncAhead then syncs only up to the end of that batch:
//
//  1. The kernel writes a page only once at a time, so the next batch must start in a new page. EndBatch fills
//     the last page by repeating the latest binding or HardState, which changes nothing for any reader.
//  2. The last repetition may extend into the next page. It is then part of the next batch.
//  3. The early write is only a hint. It has its own descriptor, so the sync still reports its errors.

// repeatable is the latest frame that is not a payload, if repeating it has no effect.
type repeatable struct {
	kind           Kind // 0 if there is no such frame
	group, replica uint64
	body           []byte
}

// appended records a frame that is now part of the log.
func (r *repeatable) appended(kind Kind, group, replica uint64, parts [][]byte) {
	switch kind {
	case KindPayload, KindPlaced:
	case KindBinding, KindHardState:
		*r = repeatable{kind, group, replica, r.body[:0]}
		for _, p := range parts {
			r.body = append(r.body, p...)
		}
	default:
		r.kind = 0
	}
}

// Batch is the part of the log between two calls of EndBatch.
type Batch struct {
	End LSN // of all frames that were appended before EndBatch

	pages   diskload.Range    // in the current segment
	flusher *diskload.Flusher // nil if there is nothing to write, or the file has no descriptor
}

// Empty reports whether earlier batches or syncs cover all frames.
func (b Batch) Empty() bool { return b.pages.Len == 0 }

// Write writes the batch to the disk, concurrently with other writes and syncs. It makes nothing durable.
func (b Batch) Write() {
	if b.flusher != nil {
		b.flusher.Write(b.pages)
		b.flusher.Close()
	}
}

// EndBatch makes the next frame start in a new page, if it can. Unless it fails, the caller must call
// Batch.Write once.
func (j *Journal) EndBatch() (Batch, error) {
	b, err := j.endBatch()
	if err = j.cleanUpNoSpace(err); disk.IsNoSpace(err) {
		err = nil // the batch is complete without the repetitions
	}
	return b, err
}

// SyncAhead is like SyncBeside, but does not wait for the writes of later frames.
func (j *Journal) SyncAhead(want LSN, awaitContent func() error) (LSN, error) {
	return j.syncSpans(want, awaitContent, func(sp span, synced LSN) error {
		if synced < j.o.firstFrame(sp.s.seq) || sp.end <= synced { // the header copy is outside the range
			return sp.s.file.SyncData()
		}
		return disk.SyncRange(sp.s.file, int64(synced-sp.s.base), int64(sp.end-synced))
	})
}

func (j *Journal) endBatch() (b Batch, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil || j.cur == nil || j.end == j.filledTo || j.end == j.synced {
		return Batch{End: j.appendedEnd()}, err
	}
	s, from := j.cur, max(j.filledTo, j.synced, j.cur.base)
	if !s.uncached {
		// The cache may hold the rest of the segment in large folios, each of which is written as one page is.
		next := int64(j.end-s.base) + int64(toPageEnd(int64(j.end)))
		diskload.Uncache(s.file, diskload.Range{Off: next, Len: int64(j.o.frameLimit(s.seq)-s.base) - next})
		s.uncached = true
	}
	b.End, err = j.fillPage()
	j.batchEnd, j.filledTo = b.End, j.end
	b.pages = diskload.Range{Off: int64(from - s.base), Len: int64(b.End - from)}
	if err == nil {
		b.flusher = j.o.Load.OpenFlusher(s.file)
	}
	return b, err
}

// appendedEnd returns the end of the log, without a last repetition that belongs to the next batch. j.mu must be
// held.
func (j *Journal) appendedEnd() LSN {
	if j.end == j.filledTo {
		return j.batchEnd
	}
	return j.end
}

// fillPage fills the last page of the log if it can, and returns the end of the last frame that ends in that
// page. j.mu must be held.
func (j *Journal) fillPage() (LSN, error) {
	filler := Piece{Kind: j.last.kind, Parts: [][]byte{slices.Clone(j.last.body)}}
	start, gap, size := j.end, toPageEnd(int64(j.end)), filler.Bytes()
	n := (gap + size - 1) / size
	if n == 0 || filler.Kind == 0 || j.torn != 0 || j.activating || start+LSN(n*size) > j.o.frameLimit(j.cur.seq) {
		return start, nil
	}
	if err := j.writeBatch(j.last.group, j.last.replica, slices.Repeat([]Piece{filler}, n)); err != nil {
		return start, err
	}
	return start + LSN(gap/size*size), nil
}
