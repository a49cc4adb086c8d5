package telemetry

import (
	"slices"
	"sync"
	"unsafe"
)

const (
	maxStages = 8
	maxLinks  = 1
)

type recordKind uint8

const (
	kindRequest recordKind = iota
	kindCommit
	kindPart // of a group commit, or of a request's wait for one
	kindElection
	kindAccepted
	kindCall // its name and attributes are in Recorder.notes, by span ID
)

// record is all that is kept of a request or a group commit until it is encoded. It holds no pointers, so the garbage
// collector never looks into the ring.
type record struct {
	ref        SpanRef
	parent     uint64 // span ID, or 0
	start, end int64  // by the recorder's clock, nanoseconds
	inode      uint64 // commit: 0
	unique     uint64 // commit: the first seq
	epoch      uint64
	seq        uint64  // commit: the last seq
	offset     int64   // commit: bytes
	length     int64   // commit: records
	peer       uint64  // of a part, or of a request's last fetch
	fetched    uint32  // bytes of that fetch
	stalled    uint32  // milliseconds of a slow request in which the process could not run
	caller     uint32  // thread ID, or 0
	weight     float32 // for how many requests it stands; 0: itself
	volume     uint32  // index in Recorder.volumes
	errno      int32   // commit: -1 is an error that is no errno

	kind         recordKind
	op           Op
	ranged       bool // offset and length are set
	cause        cause
	leftOut      uint8 // parts of its wait that are not below it
	ofRequest    bool  // a part of a wait: needed and late are set
	needed, late bool
	fromBucket   uint8 // a bit for each stage: that fetch waited for the bucket
	stages       uint8
	links        uint8
	lostLinks    uint8
	stageName    [maxStages]Stage

	link      [maxLinks]SpanRef
	stageTime [maxStages]interval // the last field: see copyFrom
}

// copyFrom leaves out the stages that are not used: the ring's memory is seldom in the processor's cache.
func (r *record) copyFrom(from *record) {
	type bytes = [unsafe.Sizeof(record{})]byte
	used := unsafe.Offsetof(r.stageTime) + uintptr(from.stages)*unsafe.Sizeof(interval{})
	copy((*bytes)(unsafe.Pointer(r))[:], (*bytes)(unsafe.Pointer(from))[:used])
}

func (r *record) spans() uint64 { return 1 + uint64(r.stages) }

func (r *record) addStage(s Stage, i interval) {
	n := r.stages
	r.stageName[n], r.stageTime[n] = s, i
	r.stages++
}

// ring is the bounded queue between the I/O path and the exporter. When it is full the oldest record makes room: who looks after an outage
// asks what happens now.
//
// A slot that was given back last is used first: the memory that is ever touched is the longest queue that ever was,
// not the bound, and the hot slots stay in the processor's cache.
type ring struct {
	mu     sync.Mutex
	slots  []record // untouched, thus not resident, above fresh
	fresh  int      // slots[fresh:] were never used
	free   []uint32 // used slots that are free, last in first out
	queue  []uint32 // circular: slots in order of arrival
	head   int
	length int
	closed bool
}

type putResult uint8

const (
	putDone    putResult = iota
	putEvicted           // done, in place of the oldest record
	putClosed
)

func newRing(size int) *ring {
	return &ring{slots: make([]record, size), free: make([]uint32, 0, size), queue: make([]uint32, size)}
}

// evicted is what must be known of a record that made room.
type evicted struct {
	spans uint64
	call  uint64 // its span ID, if it was a call's
}

// put copies rec in and returns the length of the queue after it.
func (q *ring) put(rec *record) (result putResult, queued int, old evicted) {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return putClosed, 0, old
	}
	var slot uint32
	switch {
	case len(q.free) > 0:
		slot = q.free[len(q.free)-1]
		q.free = q.free[:len(q.free)-1]
	case q.fresh < len(q.slots):
		slot = uint32(q.fresh)
		q.fresh++
	default:
		result = putEvicted
		slot = q.queue[q.head]
		oldest := &q.slots[slot]
		old.spans = oldest.spans()
		if oldest.kind == kindCall {
			old.call = oldest.ref.span
		}
		q.pop()
	}
	q.slots[slot].copyFrom(rec)
	tail := q.head + q.length
	if tail >= len(q.queue) {
		tail -= len(q.queue)
	}
	q.queue[tail] = slot
	q.length++
	queued = q.length
	q.mu.Unlock()
	return result, queued, old
}

// pop forgets the head of the queue.
func (q *ring) pop() {
	if q.head++; q.head == len(q.queue) {
		q.head = 0
	}
	q.length--
}

// take appends up to max of the oldest records to dst. It lets writers in between every few records.
func (q *ring) take(dst []record, max int) []record {
	const run = 8
	for max > 0 {
		q.mu.Lock()
		n := min(run, max, q.length)
		for range n {
			slot := q.queue[q.head]
			dst = slices.Grow(dst, 1)[:len(dst)+1]
			dst[len(dst)-1].copyFrom(&q.slots[slot])
			q.free = append(q.free, slot)
			q.pop()
		}
		q.mu.Unlock()
		if n < run {
			return dst
		}
		max -= n
	}
	return dst
}

// close refuses every later put; what is queued can still be taken.
func (q *ring) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
}

func (q *ring) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.length
}
