package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// link sends the frames for one address. Its goroutine opens and closes the connections. Callers of
// Flush may also write to the current connection.
type link struct {
	t    *Transport
	addr string
	q    *queue

	failures int
	control  []byte

	mu    sync.Mutex // held while writing; the writer rechecks the queue after unlocking
	c     *outgoing  // the connection that flush may write to; nil while disconnected
	batch []queued   // the last batch taken from the queue, kept for reuse
	parts [][]byte
}

// outgoing is a connection that a link writes to. Its reader goroutine receives pongs and the
// peer's reason for closing.
type outgoing struct {
	*conn
	dead    chan struct{} // closed when the reader ends
	err     error         // why the reader ended; valid after dead is closed
	refused atomic.Bool   // a frame was unauthorized; the peer's certificate may have been renewed since
}

// run waits for frames, connects and sends them, until the link is idle or the transport is closed.
func (l *link) run(ctx context.Context) {
	idle := time.NewTicker(l.t.cfg.IdleAfter/2 + 1)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			if l.t.retire(l) {
				return
			}
			continue
		case <-l.q.wake:
		}
		c, err := l.connect(ctx)
		if err != nil {
			l.failed(ctx, err)
			continue
		}
		l.q.wakeIfPending() // the frames that woke the link are still queued
		began := time.Now()
		err = l.serve(ctx, c)
		if errors.Is(err, errIdle) {
			return
		}
		if l.t.cfg.Lost != nil && ctx.Err() == nil {
			l.t.cfg.Lost(l.addr)
		}
		if time.Since(began) > l.t.cfg.BackoffMax {
			l.failures = 0
			l.lost(ctx, err)
			l.q.wakeIfPending()
		} else { // back off from a peer that accepts and then quickly closes connections
			l.failed(ctx, err)
		}
	}
}

// grace is the time allowed for closing a connection cleanly.
const grace = 500 * time.Millisecond

// errIdle ends a link that has been unused for Config.IdleAfter.
var errIdle = errors.New("link is idle")

// failed drops the queue and rejects new frames for a backoff period. Frames for an unreachable
// peer would be stale by the time the peer returns.
func (l *link) failed(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	pause := backoff.Exponential{First: l.t.cfg.BackoffMin, Max: l.t.cfg.BackoffMax, Jitter: true}.Delay(l.failures)
	l.failures++
	n := l.q.drop(time.Now().Add(pause))
	l.t.count.dropped[dropUnreachable].Add(uint64(n))
	l.t.lines.warn("dial:"+l.addr, "peer is unreachable, dropping queued frames",
		"peer", l.addr, "retry_in", pause, "err", err)
}

func (l *link) lost(ctx context.Context, err error) {
	if ctx.Err() == nil {
		l.t.lines.warn("lost:"+l.addr, "lost connection to peer, reconnecting", "peer", l.addr, "err", err)
	}
}

// connect dials once and waits for the peer's hello frame, which confirms that the peer has
// accepted this process's certificate.
func (l *link) connect(ctx context.Context) (*outgoing, error) {
	c, err := l.t.dial(ctx, l.addr, protoFrames)
	if err != nil {
		return nil, err
	}
	o := &outgoing{conn: c, dead: make(chan struct{})}
	r := &frameReader{r: bufio.NewReaderSize(c, 512), maxBody: maxText}
	c.sock.dead = l.t.cfg.DialTimeout
	stop := context.AfterFunc(ctx, func() { _ = c.sock.Close() })
	err = readHello(r)
	if stop(); err != nil {
		_ = c.sock.Close()
		return nil, err
	}
	c.sock.dead, c.sock.last = l.t.cfg.DeadAfter, time.Time{}
	l.t.count.connections[outbound].Add(1)
	if !l.t.start(func(ctx context.Context) {
		defer l.t.count.connections[outbound].Add(-1)
		defer close(o.dead)
		defer context.AfterFunc(ctx, func() { // a blocked write must not delay Close
			time.AfterFunc(grace, func() { _ = c.sock.Close() })
		})()
		o.err = readPongs(r)
		if netErr := net.Error(nil); errors.As(o.err, &netErr) && netErr.Timeout() {
			o.err = fmt.Errorf("no response from the peer for %v: %w", l.t.cfg.DeadAfter, o.err)
		}
		_ = c.sock.Close() // unblocks a waiting writer
	}) {
		_ = c.sock.Close()
		close(o.dead)
		l.t.count.connections[outbound].Add(-1)
	}
	return o, nil
}

// dial connects to a peer and performs the TLS handshake.
func (t *Transport) dial(ctx context.Context, addr, protocol string) (*conn, error) {
	if _, _, err := t.cfg.TLS(); err != nil { // do not contact the peer without a certificate
		t.count.dial("own_certificate")
		return nil, err
	}
	if strings.HasPrefix(addr, callerPrefix) {
		return t.dialCaller(ctx, addr, protocol)
	}
	dialer := net.Dialer{Timeout: t.cfg.DialTimeout}
	nc, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		t.count.dial("connect")
		return nil, err
	}
	c, err := t.handshake(ctx, nc, false, protocol)
	if err != nil {
		_ = nc.Close()
		t.count.dial(handshakeReason(err))
		return nil, err
	}
	t.count.dial("ok")
	return c, nil
}

func readHello(r *frameReader) error {
	h, err := r.next()
	if err != nil {
		return fmt.Errorf("the peer did not accept the connection (see the peer's log for the reason): %w", err)
	}
	if h.Kind == kindBye {
		return byeError(r)
	}
	if h.Kind != kindHello || r.left != 0 {
		return errKind
	}
	return nil
}

// readPongs reads pongs until the connection ends, and returns the reason.
func readPongs(r *frameReader) error {
	for {
		h, err := r.next()
		switch {
		case err != nil:
			return err
		case h.Kind == kindBye:
			return byeError(r)
		case h.Kind != kindPong || r.left != 0:
			return errKind
		}
	}
}

func byeError(r *frameReader) error {
	text, err := r.text()
	if err != nil {
		return err
	}
	return fmt.Errorf("the peer closed the connection: %s", text)
}

// serve sends queued frames over a connection until the connection breaks. It switches to a new
// connection when the current one becomes stale.
func (l *link) serve(ctx context.Context, c *outgoing) error {
	defer func() { l.use(nil); _ = c.sock.Close(); <-c.dead }()
	l.use(c)
	tick := time.NewTimer(l.t.untilTick())
	defer tick.Stop()
	var next chan *outgoing // non-nil while a replacement connection is being dialed
	defer func() {
		if next != nil {
			if o := <-next; o != nil {
				l.finish(o, grace)
			}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			l.use(nil)
			l.finish(c, grace)
			return ctx.Err()
		case <-c.dead:
			if next == nil {
				return c.err
			}
			o := <-next
			if next = nil; o == nil {
				return c.err
			}
			c = o
			l.use(c)
		case <-l.q.wake:
			if err := l.sendAll(c); err != nil {
				return c.cause(err)
			}
		case o := <-next:
			next = nil
			if o == nil {
				c.renew = l.t.cfg.Now().Add(l.t.cfg.DeadAfter)
				continue
			}
			l.use(nil)
			l.finish(c, l.t.cfg.DeadAfter)
			c = o
			l.use(c)
		case <-tick.C:
			tick.Reset(l.t.untilTick())
			if err := l.tick(c); err != nil {
				return c.cause(err)
			}
			if next == nil && l.stale(c) {
				next = l.renew(ctx)
			}
		}
	}
}

// cause returns the most informative reason for a failed write. The reader's error is preferred,
// because it may hold the peer's close message or a timeout.
func (c *outgoing) cause(err error) error {
	if errors.Is(err, errIdle) {
		return err
	}
	select {
	case <-c.dead:
	case <-time.After(grace):
		return err
	}
	if c.err == nil || errors.Is(c.err, net.ErrClosed) {
		return err
	}
	return c.err
}

// untilTick returns the time until the next tick. Ticks are aligned across links, so that an idle
// process wakes only once for all of them.
func (t *Transport) untilTick() time.Duration {
	return t.cfg.Tick - time.Duration(time.Now().UnixNano())%t.cfg.Tick
}

// tick sends a ping. It ends the connection instead if a certificate has expired or the link is
// idle.
func (l *link) tick(c *outgoing) error {
	if now := l.t.cfg.Now(); now.After(c.ends) {
		return fmt.Errorf("a certificate of this connection expired at %v", c.ends)
	}
	if l.t.retire(l) {
		l.use(nil)
		l.finish(c, grace)
		return errIdle
	}
	l.q.dropSpare() // free the buffers of an earlier burst
	defer l.q.wakeIfPending()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.control = appendFrame(l.control[:0], Header{Kind: kindPing})
	return c.write(l.control)
}

// stale reports whether the connection should be replaced: the local certificate or roots have
// changed, half of the remaining validity has passed, or the peer may have a new certificate.
func (l *link) stale(c *outgoing) bool {
	own, roots, err := l.t.cfg.TLS()
	return err == nil && (own != c.own || roots != c.roots || c.refused.Load() || l.t.cfg.Now().After(c.renew))
}

// renew dials a replacement for the current connection. The channel delivers nil if dialing fails.
func (l *link) renew(ctx context.Context) chan *outgoing {
	next := make(chan *outgoing, 1)
	if !l.t.start(func(context.Context) {
		o, err := l.connect(ctx)
		if err != nil && ctx.Err() == nil {
			l.t.lines.warn("renew:"+l.addr, "cannot renew peer connection, using the old one until a certificate expires",
				"peer", l.addr, "err", err)
		}
		next <- o
	}) {
		next <- nil
	}
	return next
}

// finish half-closes a connection and waits, up to limit, until the peer has read everything and
// closed its side.
func (l *link) finish(c *outgoing, limit time.Duration) {
	timer := time.AfterFunc(limit, func() { _ = c.sock.Close() })
	defer timer.Stop()
	if c.CloseWrite() != nil { // the connection is already broken
		_ = c.sock.Close()
	}
	<-c.dead
}

// send writes all queued frames, except those that the connected peer is not authorized to receive.
// l.mu must be held.
func (l *link) send(c *outgoing, write func(...[]byte) error) error {
	frames := l.q.take(l.batch)
	l.batch = frames
	defer release(frames)
	count := &l.t.count
	parts, sent, size, chunk := l.parts[:0], 0, 0, -1
	for _, f := range frames {
		if err := l.t.cfg.Handler.Authorize(c.peer, f.h.Group, f.h.To, f.h.From); err != nil {
			count.dropped[dropRefused].Add(1)
			c.refused.Store(true)
			l.t.lines.warn("refused:"+l.addr, "dropping frames: the pod at the peer address is not authorized for them",
				"peer", l.addr, "pod", c.peer.String(), "err", err)
			chunk = -1
			continue
		}
		if f.chunk == chunk { // contiguous with the previous frame in the same buffer
			last := parts[len(parts)-1]
			parts[len(parts)-1] = last[:len(last)+len(f.b)]
		} else {
			parts = append(append(parts, f.b), f.more...)
		}
		chunk, sent, size = f.chunk, sent+1, size+f.size()
	}
	l.parts = parts
	if sent == 0 {
		return nil
	}
	err := write(parts...)
	clear(parts)
	if err != nil {
		count.dropped[dropBroken].Add(uint64(sent))
		return err
	}
	count.frames[outbound].Add(uint64(sent))
	count.bytes[outbound].Add(uint64(size))
	return nil
}
