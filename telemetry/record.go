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
	kindPart // a part of a group commit or of a request's commit wait
	kindElection
	kindAccepted
	kindCall // name and attributes are in Recorder.notes, keyed by span ID
)

// record holds a request, group commit or other span until it is encoded. It contains no pointers,
// so the garbage collector never scans the ring.
type record struct {
	ref        SpanRef
	parent     uint64 // parent span ID, or 0
	start, end int64  // nanoseconds on the recorder's clock
	inode      uint64 // 0 for a commit
	unique     uint64 // FUSE request ID; for a commit, the first sequence number
	epoch      uint64
	seq        uint64  // for a commit, the last sequence number
	offset     int64   // for a commit, the number of bytes
	length     int64   // for a commit, the number of log records
	peer       uint64  // replica ID of a part's peer, or of a request's last fetch
	fetched    uint32  // size of the last fetch in bytes
	stalled    uint32  // milliseconds of CPU starvation during a slow request
	caller     uint32  // thread ID, or 0
	client     uint32  // the pod of a StageRecall; see clientNames
	weight     float32 // number of requests that this sample represents; 0 means 1
	volume     uint32  // index in Recorder.volumes
	errno      int32   // for a commit, -1 means an error without an errno

	kind         recordKind
	op           Op
	ranged       bool // the offset and length fields are valid
	cause        cause
	leftOut      uint8 // number of commit wait parts that are not exported
	ofRequest    bool  // part of a request's wait; needed and late are valid
	needed, late bool
	fromBucket   uint8 // one bit per stage, set if that fetch waited for the bucket
	stages       uint8
	links        uint8
	lostLinks    uint8
	stageName    [maxStages]Stage

	link      [maxLinks]SpanRef
	stageTime [maxStages]interval // must be the last field; see copyFrom
}

// copyFrom copies a record without its unused stages. Copying less matters because the ring is
// rarely in the CPU cache.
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

// ring is the bounded queue between the I/O path and the exporter. When it is full, the oldest
// record is evicted, because recent spans are the most useful after an outage.
//
// The most recently freed slot is reused first. Resident memory is therefore proportional to the
// peak queue length rather than the capacity, and hot slots stay in the CPU cache.
type ring struct {
	mu     sync.Mutex
	pages  []*[pageSlots]record // allocated when first needed
	fresh  int                  // number of slots that have ever been used
	free   []uint32             // stack of previously used slots that are free
	queue  []uint32             // circular buffer of slot indexes in arrival order
	head   int
	length int
	closed bool
}

const pageSlots = 128

func (q *ring) slot(n uint32) *record { return &q.pages[n/pageSlots][n%pageSlots] }

type putResult uint8

const (
	putDone    putResult = iota
	putEvicted           // queued by evicting the oldest record
	putClosed
)

func newRing(size int) *ring {
	return &ring{free: make([]uint32, 0, size), queue: make([]uint32, size)}
}

// evicted describes a record that was dropped from a full ring.
type evicted struct {
	spans uint64
	call  uint64 // span ID if the record was a Call, otherwise 0
}

// put copies rec into the ring. It returns the outcome, the new queue length and the evicted
// record, if any.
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
	case q.fresh < len(q.queue):
		if q.fresh%pageSlots == 0 {
			q.pages = append(q.pages, new([pageSlots]record))
		}
		slot = uint32(q.fresh)
		q.fresh++
	default:
		result = putEvicted
		slot = q.queue[q.head]
		oldest := q.slot(slot)
		old.spans = oldest.spans()
		if oldest.kind == kindCall {
			old.call = oldest.ref.span
		}
		q.pop()
	}
	q.slot(slot).copyFrom(rec)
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

// pop removes the head of the queue.
func (q *ring) pop() {
	if q.head++; q.head == len(q.queue) {
		q.head = 0
	}
	q.length--
}

// take moves up to max of the oldest records to dst. It releases the lock every few records so that
// writers are not blocked for long.
func (q *ring) take(dst []record, max int) []record {
	const run = 8
	for max > 0 {
		q.mu.Lock()
		n := min(run, max, q.length)
		for range n {
			slot := q.queue[q.head]
			dst = slices.Grow(dst, 1)[:len(dst)+1]
			dst[len(dst)-1].copyFrom(q.slot(slot))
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

// close makes all later calls to put fail. Queued records can still be taken.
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
