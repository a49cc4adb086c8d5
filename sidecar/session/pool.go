package session

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// maxWorkers limits the workers of the pool, which have large buffers. Further requests run outside
// the pool (handoff.go).
const maxWorkers = 8

// stuckAfter is how long all workers may be busy without progress before the pool tries to add a
// worker. If it cannot, the interval between checks doubles up to maxCheckInterval.
const (
	stuckAfter       = 500 * time.Microsecond
	maxCheckInterval = 32 * time.Millisecond
)

const (
	// largeRequest is the size from which a request counts as part of a stream, in bytes.
	largeRequest = 128 << 10
	// trimEvery limits the page faults of a workload that mixes large reads and writes.
	trimEvery = int64(50 * time.Millisecond)
)

// pool manages the workers that read FUSE requests.
//
// The kernel wakes the reader that has waited longest. With more workers than necessary, each
// request therefore goes to a sleeping thread with cold caches instead of one that has just
// finished. (With 4 jobs of write and fsync, 8 workers use 50% more CPU time than 2 or 4.) The pool
// keeps one worker per CPU, adds more only while requests wait for a disk, and parks the extra
// workers afterwards. For a single caller, it keeps only one (serial.go).
//
// An fsync, or a change that the log has not admitted yet, blocks for as long as quorum is lost,
// and a request for cold data for as long as the bucket is unavailable. There may be hundreds of
// such requests, and they must not occupy the pool. When all workers are busy, a request that has
// waited through two checks is copied aside, and its worker's large buffers go to a new worker (see
// lend). The old worker exits after it has replied. A request that completes quickly incurs none of
// this cost.
type pool struct {
	base    int32        // number of workers that are never parked
	polls   bool         // serial callers are detected
	most    int32        // maxWorkers, or fewer if memory is short
	waiting atomic.Int32 // number of workers waiting for a request
	active  atomic.Int32 // number of workers that are not parked; modified under mu
	served  atomic.Uint64
	serial  serialCaller

	mu     sync.Mutex
	all    []*worker
	parked []*worker // the parked subset of all

	trimmedAt atomic.Int64 // see trimReplyBuffer; nanoseconds on the telemetry clock

	watching atomic.Bool // timer is armed
	seen     atomic.Uint64
	pause    atomic.Int64 // delay before the pending check
	timer    *time.Timer
}

// onRequest is called by a worker that has read a request. If no other worker is left reading, it
// adds one or schedules a check.
func (s *Session) onRequest(in []byte) {
	c := &s.pool
	if c.polls {
		c.serial.observe(in, s.hasQueue)
	}
	if c.waiting.Add(-1) > 0 {
		return
	}
	if c.serial.active() || c.active.Load() >= c.base && !s.waits(in) || !s.grow() {
		s.watch(stuckAfter)
	}
}

// unparked returns the number of workers that are not parked when they have nothing to do.
func (c *pool) unparked() int32 {
	if c.serial.active() {
		return 1
	}
	return c.base
}

// trimReplyBuffer frees the pages that earlier reads have touched in the reply buffer of a pool's worker, if it
// has a large request. A stream of writes needs that memory.
func (w *worker) trimReplyBuffer() {
	c := &w.s.pool
	if w.size < largeRequest {
		return
	}
	if now, last := telemetry.Now(), c.trimmedAt.Load(); now-last >= trimEvery && c.trimmedAt.CompareAndSwap(last, now) {
		_ = unix.Madvise(w.out, unix.MADV_DONTNEED) // only saves memory
	}
}

// waits reports whether requests like this one often wait for a disk. A write does if it must be durable,
// or needs the old content of a block.
func (s *Session) waits(in []byte) bool {
	const writeInSize = 40 // fuse_write_in: fh, offset, size, write_flags, lock_owner, flags
	if op := opcode(in); op != opWrite || len(in) < inHeaderSize+writeInSize {
		return op == opRead || syncs(op)
	}
	le, body := binary.LittleEndian, in[inHeaderSize:]
	partial := (le.Uint32(body[8:])|le.Uint32(body[16:]))%record.BlockSize != 0
	return partial || s.cfg.SyncWrites || le.Uint32(body[32:])&syscall.O_DSYNC != 0
}

// grow makes sure that a worker is waiting for requests, by unparking or starting one. It returns
// false if that is not possible.
func (s *Session) grow() bool {
	c := &s.pool
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting.Load() > 0 {
		return true
	}
	if n := len(c.parked); n > 0 {
		w := c.parked[n-1]
		c.parked = c.parked[:n-1]
		c.active.Add(1)
		c.waiting.Add(1)
		w.wake <- struct{}{}
		return true
	}
	if len(c.all) >= int(c.most) {
		return s.lend()
	}
	w, _, err := s.newWorker()
	if err == nil {
		err = s.join(w, nil)
	}
	if err != nil {
		s.cfg.Logger.Error("cannot start a FUSE worker", "volume", s.cfg.Volume, "err", err)
	}
	return err == nil
}

// join adds a worker to the pool. If l is not nil, the worker first serves that leftover request.
// pool.mu must be held.
func (s *Session) join(w *worker, l *leftover) (err error) {
	if l != nil {
		w.in, err = s.requests.open(l.slot)
	} else {
		w.in, err = s.requests.buffer()
	}
	if err == nil {
		w.out, err = mapBuffer(slotSize, 0) // small replies touch few of its pages
	}
	if err != nil {
		return err
	}
	s.pool.all = append(s.pool.all, w)
	s.pool.active.Add(1)
	s.pool.waiting.Add(1)
	go w.loop()
	return nil
}

// lend gives the buffers of a worker that has waited through two checks to a new worker. It
// returns false if there is no such worker. pool.mu must be held.
func (s *Session) lend() bool {
	for n, w := range s.pool.all {
		if !w.bufMu.TryLock() {
			continue // the worker is not waiting for the log or a fetch
		}
		lent := w.long && w.looked == w.waits && s.lendFrom(n, w)
		w.bufMu.Unlock()
		if lent {
			return true
		}
	}
	return false
}

// lendFrom replaces w in the pool with a new worker that takes over its buffers. w.bufMu must be
// held.
func (s *Session) lendFrom(n int, w *worker) bool {
	if s.requests.full(w.size) {
		return false
	}
	next, _, err := s.newWorker()
	var aside buffer
	if err == nil {
		aside, err = s.requests.setAside(w.in.b[:w.size])
	}
	if err != nil {
		s.cfg.Logger.Error("cannot start a FUSE worker", "volume", s.cfg.Volume, "err", err)
		return false
	}
	next.in, next.out = w.in, w.out
	s.requests.complete(&next.in) // the copy now represents the request
	w.in, w.out, w.aside = aside, make([]byte, smallReply), true
	s.pool.all[n] = next
	s.pool.waiting.Add(1)
	go next.loop()
	return true
}

// awaitTurn is called by a worker that has served a request. It returns true when the worker should
// read the next request. A surplus worker is parked here until it is needed again. awaitTurn
// returns false if the session ends meanwhile.
func (s *Session) awaitTurn(w *worker) bool {
	c := &s.pool
	c.served.Add(1)
	if c.active.Load() <= c.unparked() {
		c.waiting.Add(1)
		return true
	}
	c.mu.Lock()
	if c.active.Load() <= c.unparked() || c.waiting.Load() == 0 {
		c.waiting.Add(1)
		c.mu.Unlock()
		return true
	}
	c.active.Add(-1)
	c.parked = append(c.parked, w)
	c.mu.Unlock()
	select {
	case <-w.wake: // grow has already updated the counters
		return true
	case <-s.done:
		return false
	}
}

// watch schedules a check for whether all workers are blocked, for example on the log, on free
// space or on content from a peer.
func (s *Session) watch(after time.Duration) {
	c := &s.pool
	if c.watching.Swap(true) {
		return
	}
	c.seen.Store(c.served.Load())
	c.pause.Store(int64(after))
	c.timer.Reset(after)
}

func (s *Session) checkStuck() {
	c := &s.pool
	c.watching.Store(false) // before reading waiting, so that a later request schedules a new check
	select {
	case <-s.done:
		return
	default:
	}
	if c.waiting.Load() > 0 {
		return
	}
	full, retrySoon := s.mark()
	if full || c.served.Load() == c.seen.Load() {
		retrySoon = s.grow() || retrySoon
	}
	if c.waiting.Load() > 0 {
		return
	}
	if retrySoon {
		s.watch(stuckAfter)
	} else {
		s.watch(min(2*time.Duration(c.pause.Load()), maxCheckInterval))
	}
}

// mark records which workers are waiting for the log or a fetch, and which of them were in the same
// wait at the previous check. It reports whether the pool has all its workers, and whether some
// workers are newly waiting and so may lend their buffers at the next check.
func (s *Session) mark() (full, some bool) {
	c := &s.pool
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.all {
		if !w.bufMu.TryLock() {
			continue
		}
		w.long = w.looked == w.waits
		w.looked = w.waits
		some = some || !w.long
		w.bufMu.Unlock()
	}
	return len(c.all) >= int(c.most), some
}
