package remote

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// link is the client's end of one connection.
type link struct {
	address string
	f       *framer
	silence silenceLimit
	unused  func([]meta.Ino) []meta.Ino
	cache   atomic.Pointer[leasedCache] // that of the latest control connection, or nil

	ctx       context.Context // its cause is why the connection has ended
	close     context.CancelCauseFunc
	done      chan struct{} // closed when the reader no longer writes to the buffers of requests
	watched   sync.WaitGroup
	answering atomic.Bool // a question about orphans is being answered

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]*exchange
	silent  int // consecutive checks at which requests were pending and no frame had arrived
}

// exchange is a request that waits for its reply.
type exchange struct {
	id      uint64
	into    []byte
	reply   Reply
	replied chan struct{}
}

func (e *exchange) hasReply() bool {
	select {
	case <-e.replied:
		return true
	default:
		return false
	}
}

func newLink(ctx context.Context, address string, f *framer, unused func([]meta.Ino) []meta.Ino, silence silenceLimit) *link {
	l := &link{address: address, f: f, silence: silence, unused: unused, done: make(chan struct{}), pending: map[uint64]*exchange{}}
	l.ctx, l.close = context.WithCancelCause(ctx)
	l.watched.Go(l.watch)
	go func() {
		defer close(l.done)
		l.close(l.read())
	}()
	return l
}

func (l *link) ended() bool { return l.ctx.Err() != nil }

// wait returns why the connection has ended.
func (l *link) wait() error {
	<-l.done
	l.watched.Wait()
	return context.Cause(l.ctx)
}

// watch closes the connection if the owner is silent while requests are pending. It counts checks instead
// of measuring time, so that a sidecar that was frozen first reads what has arrived.
func (l *link) watch() {
	defer l.f.conn.Close()
	tick := time.NewTicker(heartbeatEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C:
		}
		l.mu.Lock()
		if l.silent++; len(l.pending) == 0 {
			l.silent = 0
		} else if limit := l.silence.now(); l.silent > int(limit/heartbeatEvery) {
			l.close(fmt.Errorf("%w for %v", errSilent, limit))
		}
		l.mu.Unlock()
	}
}

// do is like roundTrip, and caches what the owner grants.
func (l *link) do(r *Request) (Reply, error) {
	cache := l.cache.Load()
	if cache == nil || !r.cacheable() {
		return l.roundTrip(r)
	}
	since := cache.begin()
	reply, err := l.roundTrip(r)
	cache.put(r, &reply, since)
	return reply, err
}

// roundTrip sends a request and waits for its reply. After an error, the connection has ended.
func (l *link) roundTrip(r *Request) (Reply, error) {
	e := l.start(r)
	_ = l.f.flush() // a failure ends the reader
	return l.awaitReply(e, r.Interrupt)
}

// start queues a request for the next flush.
func (l *link) start(r *Request) *exchange {
	e := &exchange{into: r.Into, replied: make(chan struct{})}
	l.mu.Lock()
	l.lastID++
	e.id = l.lastID
	l.pending[e.id] = e
	l.mu.Unlock()
	_ = l.f.queue(kindRequest, e.id, r.appendHead, r.Data) // a failure ends the reader
	return e
}

func (l *link) awaitReply(e *exchange, interrupt <-chan struct{}) (Reply, error) {
	for ; !e.hasReply(); interrupt = nil {
		select {
		case <-e.replied:
		case <-l.done:
			if !e.hasReply() {
				return Reply{}, context.Cause(l.ctx)
			}
		case <-interrupt:
			_ = l.f.send(kindInterrupt, e.id, nil, nil)
		}
	}
	return e.reply, nil
}

// read dispatches the owner's frames until the connection fails.
func (l *link) read() error {
	for {
		fr, err := l.f.next()
		if err != nil {
			return err
		}
		l.mu.Lock()
		e := l.pending[fr.id]
		l.silent = 0
		l.mu.Unlock()
		if fr.kind == kindReply && e != nil {
			err = l.receiveReply(&fr, e)
		} else {
			err = l.receiveOther(&fr)
		}
		if err != nil {
			return err
		}
	}
}

func (l *link) receiveReply(fr *frame, e *exchange) (err error) {
	if e.reply.Data, err = l.f.data(fr, e.into); err != nil {
		return err
	}
	if err := e.reply.decodeHead(fr.head); err != nil {
		return err
	}
	l.mu.Lock()
	delete(l.pending, fr.id)
	l.mu.Unlock()
	close(e.replied)
	return nil
}

func (l *link) receiveOther(fr *frame) error {
	if _, err := l.f.data(fr, nil); err != nil || fr.kind == kindHeartbeat {
		return err
	} else if fr.kind != kindOrphans {
		return fmt.Errorf("%w: unexpected frame of kind %d", ErrMalformed, fr.kind)
	}
	d := &decoder{b: fr.head}
	inos, round := numbers[meta.Ino](d), fr.id
	if d.err == nil && !l.answering.Swap(true) { // otherwise the owner asks again
		go func() { // ends when the kernel has responded, which may need the next connection
			defer l.answering.Store(false)
			if unused := l.unused(inos); len(unused) > 0 {
				_ = l.f.send(kindUnused, round, func(b []byte) []byte { return appendNumbers(b, unused) }, nil)
			}
		}()
	}
	return d.err
}
