package transport

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/sharedbuf"
)

// chunkBytes is the minimum size of a queue buffer. Small frames share a buffer; a larger frame
// gets a buffer whose size is a multiple of chunkBytes.
const chunkBytes = 64 << 10

// keptBytes is the total size of sent buffers that are kept for reuse, until dropSpare frees them.
const keptBytes = 1 << 20

// queue holds the frames that wait to be sent on a link. Frames are encoded once, and the link
// writes the buffers without copying them.
type queue struct {
	wake chan struct{} // signals that frames may be queued; only the link receives from it

	mu        sync.Mutex // guards the fields below
	limit     int
	bytes     int
	frames    []queued
	chunk     []byte    // the partly filled last buffer of using; nil at the start of a batch
	using     [][]byte  // buffers of the queued frames
	lent      [][]byte  // buffers of the batch being sent, until the next take
	spare     [][]byte  // sent buffers available for reuse, least recently used first
	copied    int       // bytes that were copied into buffers since the last call of dropSpare
	chunks    int       // buffer counter, used to detect contiguous frames
	downUntil time.Time // the peer is considered unreachable until this time
	touched   time.Time // time of the last push
}

// queued is one frame in a queue.
type queued struct {
	h     Header
	b     []byte              // the whole frame, or the bytes before its first shared part
	more  [][]byte            // the remaining pieces of a frame with shared parts
	held  []*sharedbuf.Buffer // the memory of the shared parts
	chunk int                 // consecutive frames with the same number are contiguous in memory
}

// lentBytes is the minimum length of a part that is shared with the caller instead of copied.
const lentBytes = 32 << 10

// shares reports whether a frame has parts that are shared instead of copied.
func shares(parts [][]byte) bool {
	for i, p := range parts {
		if i > 0 && len(p) >= lentBytes {
			return true
		}
	}
	return false
}

// sharing builds a frame that shares its long parts, except the first part, with the caller.
// Copying 1 MiB for each peer would cost as much as encrypting it.
func sharing(h Header, parts [][]byte) queued {
	size, crc, copied := 0, uint32(0), headerBytes
	for i, p := range parts {
		size += len(p)
		if i < len(h.Sums) && h.Sums[i] != nil {
			crc = extend(crc, h.Sums[i], len(p)/sumBlock)
		} else {
			crc = crc32.Update(crc, castagnoli, p)
		}
		if i == 0 || len(p) < lentBytes {
			copied += len(p)
		}
	}
	held := slices.Clone(h.Buffers)
	for _, buffer := range held {
		buffer.Retain()
	}
	h.Sums, h.Buffers = nil, nil // owned by the caller
	b := appendHeader(make([]byte, 0, copied), h, size, crc)
	f, at := queued{h: h, held: held}, 0
	for i, p := range parts {
		if i == 0 || len(p) < lentBytes {
			b = append(b, p...)
			continue
		}
		f.add(b[at:])
		f.add(p)
		at = len(b)
	}
	f.add(b[at:])
	return f
}

func (f *queued) add(b []byte) {
	switch {
	case f.b == nil:
		f.b = b
	case len(b) > 0:
		f.more = append(f.more, b)
	}
}

// release drops the references of frames that were sent.
func release(frames []queued) {
	for i := range frames {
		for _, buffer := range frames[i].held {
			buffer.Release()
		}
		frames[i].held = nil
	}
}

// size returns the length of the whole frame.
func (f *queued) size() int {
	n := len(f.b)
	for _, b := range f.more {
		n += len(b)
	}
	return n
}

func newQueue(limit int, now time.Time) *queue {
	return &queue{wake: make(chan struct{}, 1), limit: limit, touched: now}
}

// push adds a frame to the queue, copying all parts that are not shared. It returns dropNone, or
// the reason why the frame was dropped.
func (q *queue) push(now time.Time, h Header, wake bool, parts ...[]byte) (why dropReason) {
	size := headerBytes
	for _, p := range parts {
		size += len(p)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.touched = now
	if now.Before(q.downUntil) {
		return dropUnreachable
	}
	if q.bytes > 0 && q.bytes+size > q.limit {
		return dropQueueFull
	}
	q.append(h, size, parts)
	if wake {
		q.nudge()
	}
	return dropNone
}

// nudge wakes the link.
func (q *queue) nudge() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// waiting returns the number of queued bytes and whether allowed accepts every queued frame.
// allowed may be nil and is called with q.mu held.
func (q *queue) waiting(allowed func(Header) bool) (bytes int, all bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.frames {
		if allowed != nil && !allowed(q.frames[i].h) {
			return q.bytes, false
		}
	}
	return q.bytes, true
}

func (q *queue) append(h Header, size int, parts [][]byte) {
	q.bytes += size
	if shares(parts) {
		q.chunks++
		f := sharing(h, parts)
		f.chunk = q.chunks
		q.frames = append(q.frames, f)
		q.chunks++
		return
	}
	if cap(q.chunk)-len(q.chunk) < size {
		q.chunk = q.buffer(size)
		q.using = append(q.using, q.chunk)
		q.chunks++
	}
	at := len(q.chunk)
	q.copied += size
	q.chunk = appendFrame(q.chunk, h, parts...)
	h.Sums, h.Buffers = nil, nil // owned by the caller
	q.frames = append(q.frames, queued{h: h, b: q.chunk[at:], chunk: q.chunks})
}

// buffer returns an empty buffer with a capacity of at least size: the smallest spare buffer that
// fits, or a new one.
func (q *queue) buffer(size int) []byte {
	best := -1
	for i, b := range q.spare {
		if cap(b) >= size && (best < 0 || cap(b) < cap(q.spare[best])) {
			best = i
		}
	}
	if best < 0 {
		return make([]byte, 0, (size+chunkBytes-1)/chunkBytes*chunkBytes)
	}
	b := q.spare[best]
	q.spare = slices.Delete(q.spare, best, best+1)
	return b
}

// take removes and returns all queued frames. It also recycles the previous batch, whose frames the
// caller must no longer use.
func (q *queue) take(used []queued) []queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	frames := q.frames
	clear(used)
	q.frames, q.bytes = used[:0], 0
	q.spare = append(q.spare, q.lent...)
	kept := 0
	for i, b := range slices.Backward(q.spare) {
		if kept += cap(b); kept > keptBytes {
			q.spare = slices.Delete(q.spare, 0, i+1)
			break
		}
	}
	clear(q.lent)
	q.lent, q.using, q.chunk = q.using, q.lent[:0], nil
	q.chunks++
	return frames
}

// dropSpare frees the spare buffers, unless the queue has been busy since the last call.
func (q *queue) dropSpare() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.copied < chunkBytes {
		q.spare = nil
	}
	q.copied = 0
}

// drop empties the queue and rejects new frames until downUntil. It returns the number of dropped
// frames.
func (q *queue) drop(downUntil time.Time) (frames int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	frames = len(q.frames)
	// Release the buffers of the dropped frames, too.
	q.frames, q.bytes, q.chunk, q.using, q.downUntil = nil, 0, nil, nil, downUntil
	return frames
}

// wakeIfPending wakes the link if frames are queued.
func (q *queue) wakeIfPending() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.frames) > 0 {
		q.nudge()
	}
}

// idle reports whether the queue is empty and nothing was pushed since the given time.
func (q *queue) idle(since time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.frames) == 0 && q.touched.Before(since)
}
