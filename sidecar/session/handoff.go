package session

import (
	"context"
	"time"

	"github.com/remora-storage/remora/internal/sharedbuf"
)

const (
	// maxHandoffs limits the requests of a local mount that run outside the pool. Each can occupy a thread.
	maxHandoffs = 1024
	spareTime   = 100 * time.Millisecond
	// replyBudget limits the memory for the replies to reads outside the pool, in bytes. Each of them counts
	// as at least minReplyCost, which also limits their number.
	replyBudget  = 8 << 20
	minReplyCost = 16 << 10
)

// deferLocal hands a request to a worker outside the pool if it would block the last reader of a pool that
// cannot grow. The disk thus gets as many requests as the application issues, and a commit does not queue
// behind them.
func (w *worker) deferLocal() (deferred bool, err error) {
	s, op := w.s, opcode(w.in.b)
	if w.aside || s.pool.waiting.Load() > 0 || s.pool.active.Load() < s.pool.most ||
		op == opForget || op == opBatchForget || op == opInterrupt || op == opNotifyReply ||
		s.requests.full(w.size) || s.requests.asides.Load() >= maxHandoffs {
		return false, nil
	}
	return true, w.handOff()
}

// handOff has a worker outside the pool serve the current request.
func (w *worker) handOff() error {
	s := w.s
	in, err := s.requests.setAside(w.in.b[:w.size])
	if err != nil {
		return err
	}
	s.requests.complete(&w.in) // the copy now represents the request
	h := handoff{in, w.resent}
	select {
	case s.handoffs <- h:
		return nil
	default:
	}
	later, _, err := s.newWorker()
	if err == nil {
		go later.serveHandoffs(h)
	}
	return err
}

// handoff is a request on its way out of the pool.
type handoff struct {
	in     buffer
	resent bool
}

// serveHandoffs serves a request, and further ones until the worker has been idle for spareTime. Growing the
// stack of a new goroutine takes a sixth of a read's CPU time.
func (w *worker) serveHandoffs(h handoff) {
	idle := time.NewTimer(spareTime)
	defer idle.Stop()
	for {
		w.in, w.size, w.resent = h.in, len(h.in.b), h.resent
		if w.leavePool(); !w.serveOne(nil) {
			return
		}
		w.in = buffer{}
		idle.Reset(spareTime)
		select {
		case h = <-w.s.handoffs:
		case <-idle.C:
			return
		}
	}
}

// leavePool gives a worker a buffer for the reply to its one request. A read borrows its own.
func (w *worker) leavePool() {
	n := smallReply
	if opcode(w.in.b) != opRead {
		n += replyBytes(w.in.b)
	}
	if w.aside, w.late = true, true; len(w.out) < n {
		w.out = make([]byte, n)
	}
}

// borrowedReply is a reply buffer that counts toward replyBudget.
type borrowedReply struct {
	cost     int64 // 0 if nothing is borrowed
	buffer   *sharedbuf.Buffer
	replaced []byte
}

// borrowReplyBuffer makes w.out large enough for the reply to a read. It may wait for other reads,
// but never for their fetches.
func (w *worker) borrowReplyBuffer() {
	n := outHeader + replyBytes(w.in.b)
	if len(w.out) >= n {
		return
	}
	w.borrowed = borrowedReply{cost: int64(max(n, minReplyCost)), replaced: w.out}
	_ = w.s.replies.Acquire(context.Background(), w.borrowed.cost) // only the context could make it fail
	w.out, w.borrowed.buffer = sharedbuf.Get(n)
}

// returnReplyBuffer undoes borrowReplyBuffer, if the worker has borrowed a buffer.
func (w *worker) returnReplyBuffer() {
	if b := w.borrowed; b.cost > 0 {
		w.out, w.borrowed = b.replaced, borrowedReply{}
		b.buffer.Release()
		w.s.replies.Release(b.cost)
	}
}
