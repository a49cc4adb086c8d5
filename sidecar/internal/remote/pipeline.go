package remote

import (
	"context"
	"runtime"
	"slices"
	"sync"
)

// pipeline holds the writes that a Client has started and that have no reply yet. The Client sends them in
// order on each connection, and the Server executes them in that order, so a file never has a later write
// without the earlier ones. They still share commits, because none waits for the reply to another.
type pipeline struct {
	// sending is held while writes are sent or removed. It guards the link and the exchange of each write.
	sending sync.Mutex

	mu     sync.Mutex
	writes []*PendingWrite // oldest first
}

// PendingWrite is a write that was started.
type PendingWrite struct {
	c        *Client
	r        *Request
	link     *link // the latest connection on which it was sent, or nil
	exchange *exchange
}

// StartWrite adds a write to the pipeline, once the window has space for it. The caller must call Wait, and
// keep r unchanged until that has returned. The only errors are ErrClosed and ErrFenced.
func (c *Client) StartWrite(r *Request) (*PendingWrite, error) {
	if c.window.acquire(c.ctx, r) != nil {
		return nil, context.Cause(c.ctx)
	}
	r.Flags, r.delivered = r.Flags|writeInOrder|c.limitFlag(r.Op), c.takeDelivered()
	w := &PendingWrite{c: c, r: r}
	c.pipeline.mu.Lock()
	defer c.pipeline.mu.Unlock()
	c.pipeline.writes = append(c.pipeline.writes, w)
	c.requests.Inc()
	c.cfg.Metrics.writesBehind.WithLabelValues(c.cfg.Volume).Inc()
	return w, nil
}

// Wait is like Client.Do.
func (w *PendingWrite) Wait() (Reply, error) {
	c := w.c
	defer c.window.release(w.r)
	defer c.pipeline.remove(w)
	runtime.Gosched() // writes that are ready share a packet
	for {
		current, err := c.await(c.ctx)
		if err != nil {
			return Reply{}, err
		}
		if l, e := c.pipeline.send(w, current); l != nil {
			if reply, err := l.awaitReply(e, nil); err == nil {
				return reply, nil
			}
			c.cfg.Metrics.retries.WithLabelValues(c.cfg.Volume).Inc()
		}
	}
}

// send sends all writes, unless they were sent on this connection or have a reply.
// It returns where own was sent. That is another connection, or none, if l has ended.
func (p *pipeline) send(own *PendingWrite, l *link) (*link, *exchange) {
	p.sending.Lock()
	defer p.sending.Unlock()
	if own.link == l {
		return l, own.exchange
	}
	p.mu.Lock()
	writes := slices.Clone(p.writes)
	p.mu.Unlock()
	for _, w := range writes {
		if !l.ended() && (w.link == nil || w.link != l && !w.exchange.hasReply()) {
			w.link, w.exchange = l, l.start(w.r)
		}
	}
	_ = l.f.flush() // a failure ends the reader
	return own.link, own.exchange
}

func (p *pipeline) remove(w *PendingWrite) {
	p.sending.Lock()
	defer p.sending.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writes = slices.DeleteFunc(p.writes, func(other *PendingWrite) bool { return other == w })
}
