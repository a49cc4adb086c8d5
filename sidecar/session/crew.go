package session

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxWorkers bounds the requests that are served at once, beside those that wait for the log.
const maxWorkers = 8

// stuckAfter is how long all workers may be busy, and none finish, before somebody looks whether there must be one more. If there cannot be,
// the next look is after twice the time, and so on up to seldom.
const (
	stuckAfter       = 500 * time.Microsecond
	maxCheckInterval = 32 * time.Millisecond
)

// crew is how many workers read requests. The kernel wakes the one that has waited longest: with more of them than are needed, each request
// finds a thread that sleeps, with cold caches, instead of one that has just finished (8 instead of 2 or 4 workers: half as much again of
// processor time for 4 jobs of write and fsync). So there are as many as processors, and more only while requests wait for a disk; those
// that are not needed any more rest.
//
// An fsync, and a change that the log does not admit yet, wait as long as a majority is away, and there may be hundreds of them. They hold no
// worker: while all are busy, the request of one that has waited for two looks is set aside, and its buffers, which are large, go to a new
// worker (lend). The old one ends with its answer. An fsync that is answered soon pays for none of this.
type pool struct {
	base    int32        // that always read
	waiting atomic.Int32 // that wait for a request
	active  atomic.Int32 // that do not rest; changes under mu
	served  atomic.Uint64

	mu     sync.Mutex
	all    []*worker
	parked []*worker // of them

	watching atomic.Bool // timer is set
	seen     atomic.Uint64
	pause    atomic.Int64 // before this look
	timer    *time.Timer
}

// took is called by a worker that has read a request.
func (s *Session) onRequest(opcode uint32) {
	c := &s.pool
	if c.waiting.Add(-1) > 0 {
		return
	}
	if (c.active.Load() < c.base || waits(opcode)) && s.grow() {
		return
	}
	s.watch(stuckAfter)
}

// waits tells which requests often wait for a disk.
func waits(opcode uint32) bool {
	switch opcode {
	case opRead, opFsync, opFsyncdir:
		return true
	}
	return false
}

// grow has one more worker wait for requests, if none does; false if there cannot be one.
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
	if len(c.all) >= maxWorkers {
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

// join adds a worker; it begins with what is left in a slot, if anything. crew.mu is held.
func (s *Session) join(w *worker, l *leftover) (err error) {
	if l != nil {
		w.in, err = s.requests.open(l.slot)
	} else {
		w.in, err = s.requests.buffer()
	}
	if err == nil {
		w.out, err = newBuffer(slotSize)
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

// lend gives the buffers of a worker that has waited for the log since the last look but one to a new worker; false if there is none such.
// crew.mu is held.
func (s *Session) lend() bool {
	for n, w := range s.pool.all {
		if !w.bufMu.TryLock() {
			continue // it does not wait
		}
		lent := w.long && w.looked == w.waits && s.lendFrom(n, w)
		w.bufMu.Unlock()
		if lent {
			return true
		}
	}
	return false
}

// lendFrom puts a new worker in the place of w. w.kit is held.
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
	s.requests.complete(&next.in) // the copy counts from now on
	w.in, w.out, w.aside = aside, make([]byte, smallReply), true
	s.pool.all[n] = next
	s.pool.waiting.Add(1)
	go next.loop()
	return true
}

// goOn is called by a worker that has served a request. It returns when the worker shall read the next one: soon, or, where others wait
// already, when it is needed again; false when the session has ended.
func (s *Session) awaitTurn(w *worker) bool {
	c := &s.pool
	c.served.Add(1)
	if c.active.Load() <= c.base {
		c.waiting.Add(1)
		return true
	}
	c.mu.Lock()
	if c.active.Load() <= c.base || c.waiting.Load() == 0 {
		c.waiting.Add(1)
		c.mu.Unlock()
		return true
	}
	c.active.Add(-1)
	c.parked = append(c.parked, w)
	c.mu.Unlock()
	select {
	case <-w.wake: // and is counted by whoever woke it
		return true
	case <-s.done:
		return false
	}
}

// watch looks, a little later, whether all workers are stuck: in what waits for the log, for space or for a peer's content.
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
	c.watching.Store(false) // before the look at waiting: who comes later watches again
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

// mark notes which workers wait for the log, and which of them did so at the last look. It answers whether there are as many workers as there
// may be, and whether some wait that did not before: these can lend their buffers next time.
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
	return len(c.all) >= maxWorkers, some
}
