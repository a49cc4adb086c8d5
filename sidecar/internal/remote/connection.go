package remote

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
)

// connection is the server's end of one client's connection.
type connection struct {
	s      *Server
	pod    string
	f      *framer
	client atomic.Pointer[cachefs.Client] // set by opAttach
	holder atomic.Pointer[grants.Holder]  // set by opAttach if the client caches
	// token identifies this connection in its upper half. Each control connection increments the lower.
	token        uint64
	controlToken uint64 // that of the latest control connection; guarded by s.mu

	ctx      context.Context
	cancel   context.CancelFunc
	requests sync.WaitGroup // all goroutines of the connection, other than the reader
	done     chan struct{}  // closed when they have ended
	idle     chan *call     // passes a call to a goroutine that has finished one
	workers  atomic.Int32   // number of goroutines that receive from idle between calls

	window  *semaphore.Weighted
	pending atomic.Int32  // number of requests without a reply
	busy    chan struct{} // wakes the heartbeats
	asking  atomic.Bool   // a frame of kindOrphans is being written

	lastInOrder atomic.Pointer[chan struct{}] // executed of the latest write in order

	mu    sync.Mutex
	waits map[uint64]context.CancelFunc // ends each pending OpWaitLock, by frame ID
}

// idleWorkers is the number of a connection's goroutines that are kept, with their grown stacks.
const idleWorkers = changeWindow / minCost

func newConnection(s *Server, h *Hello) *connection {
	c := &connection{s: s, pod: h.Pod, f: h.f, token: uint64(rand.Uint32()|1) << 32, done: make(chan struct{}), idle: make(chan *call),
		window: semaphore.NewWeighted(window), busy: make(chan struct{}, 1), waits: map[uint64]context.CancelFunc{}}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	context.AfterFunc(c.ctx, func() { _ = h.f.conn.Close() })
	return c
}

func (c *connection) close() { c.cancel() }

// serve welcomes the client, and reads its frames until the connection ends.
func (c *connection) serve() error {
	if err := c.f.send(kindWelcome, 0, nil, make([]byte, greetingPadding)); err != nil {
		return err
	}
	c.requests.Go(c.sendHeartbeats)
	for c.ctx.Err() == nil {
		fr, err := c.f.next()
		if err == nil && fr.kind == kindRequest {
			err = c.receiveRequest(&fr)
		} else if err == nil {
			err = c.receiveOther(&fr)
		}
		if err != nil {
			return err
		}
	}
	return c.ctx.Err()
}

func (c *connection) receiveOther(fr *frame) error {
	if _, err := c.f.data(fr, nil); err != nil {
		return err
	}
	switch cl := c.client.Load(); {
	case fr.kind == kindInterrupt:
		c.mu.Lock()
		defer c.mu.Unlock()
		if cancel := c.waits[fr.id]; cancel != nil {
			cancel()
		}
	case fr.kind == kindUnused && cl != nil:
		d := &decoder{b: fr.head}
		c.s.orphans.release(cl, fr.id, numbers[meta.Ino](d))
		return d.err
	default:
		return fmt.Errorf("%w: unexpected frame of kind %d", ErrMalformed, fr.kind)
	}
	return nil
}

// receiveRequest reads the rest of a request, and starts it. A client that exceeds its window is not
// read from until earlier requests have ended.
func (c *connection) receiveRequest(fr *frame) error {
	r, err := decodeRequest(fr.head)
	if err != nil {
		return err
	} else if (r.Op == opAttach) != (c.client.Load() == nil) {
		return fmt.Errorf("%w: a connection must begin with one attach request", ErrMalformed)
	}
	if c.pending.Add(1) == 1 {
		select {
		case c.busy <- struct{}{}:
		default:
		}
	}
	k := &call{Request: r, c: c, id: fr.id, ctx: c.ctx, cost: cost(&r.Args, fr.dataBytes)}
	if err := c.window.Acquire(c.ctx, k.cost); err != nil {
		return err
	}
	if k.unreserve, err = c.reserve(k.cost); err != nil {
		return err
	}
	r.Data, k.buffer = sharedbuf.Get(fr.dataBytes)
	if _, err := c.f.data(fr, r.Data); err != nil {
		k.unreserve()
		return err
	}
	if r.Op == OpWaitLock {
		c.beginWait(k)
	} else if r.Op == OpWrite && r.Flags&writeInOrder != 0 {
		k.executed = make(chan struct{})
		if last := c.lastInOrder.Swap(new(k.executed)); last != nil {
			k.after = *last
		}
	}
	select {
	case c.idle <- k:
	default:
		c.requests.Go(func() { c.work(k) })
	}
	return nil
}

// beginWait makes a request for a lock interruptible, and takes it out of the window. Beyond maxWaits
// it stays in the window, and fails instead of waiting.
func (c *connection) beginWait(k *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waits) < maxWaits && c.waits[k.id] == nil {
		k.wait, c.waits[k.id] = context.WithCancel(c.ctx)
		c.window.Release(k.cost)
		k.cost = 0
	}
}

func (c *connection) endWait(k *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waits[k.id]()
	delete(c.waits, k.id)
}

// work serves a call, and then further ones if the connection has few such goroutines.
func (c *connection) work(k *call) {
	c.complete(k)
	defer c.workers.Add(-1)
	for stays := c.workers.Add(1) <= idleWorkers; stays; {
		select {
		case k = <-c.idle:
			c.complete(k)
		case <-c.ctx.Done():
			return
		}
	}
}

// complete executes a call and sends its reply. Without a reply, the client retries on a new connection.
func (c *connection) complete(k *call) {
	defer c.pending.Add(-1)
	defer c.window.Release(k.cost)
	defer k.unreserve()
	defer func() { k.buffer.Release() }()
	if k.wait != nil {
		defer c.endWait(k)
	}
	io := c.s.cfg.Trace.Begin(operations[k.Op].traced, k.Unique, uint64(k.Ino))
	io.Adopt(k.Parent)
	if err := k.run(io); err != nil {
		io.End(int32(syscall.EINTR))
		c.close()
		return
	}
	_ = c.f.queue(kindReply, k.id, k.reply.appendHead, k.reply.Data) // closes on failure
	if k.executed != nil {
		runtime.Gosched() // the replies of one commit share a packet
	}
	_ = c.f.flush()
	io.End(int32(k.reply.Errno))
}

// sendHeartbeats shows a client with pending requests that its owner is current. An owner without a
// quorum sends none, so the client looks for another.
func (c *connection) sendHeartbeats() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.busy:
		}
		for backoff.Sleep(c.ctx, heartbeatEvery) && c.pending.Load() > 0 {
			err := error(nil)
			if !c.s.recentlyConfirmed() {
				err = c.s.confirm(c.ctx)
			}
			if err == nil || errors.Is(err, syscall.ENOSPC) {
				_ = c.f.send(kindHeartbeat, 0, nil, nil) // closes on failure
			}
		}
	}
}

// ask sends the client a list of orphans, without waiting for it. Their names must first have left all caches.
// It does nothing while the previous list is still pending.
func (c *connection) ask(round uint64, inos []meta.Ino) {
	if !c.asking.Swap(true) {
		go func() { // ends with the connection, and does not use the volume
			defer c.asking.Store(false)
			if c.s.awaitRecalls(c.ctx, c.s.grants.Newest(), nil) == nil {
				_ = c.f.send(kindOrphans, round, func(b []byte) []byte { return appendNumbers(b, inos) }, nil)
			}
		}()
	}
}
