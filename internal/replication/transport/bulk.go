package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"time"
)

// bulkIdle is how long an idle bulk connection is kept for reuse.
const bulkIdle = 30 * time.Second

// urgentPerPeer is the number of concurrent requests with Request.Urgent, in addition to Config.BulkPerPeer.
const urgentPerPeer = 16

// ErrClosed is returned by calls on a closed transport.
var ErrClosed = errors.New("transport: closed")

// RemoteError is the error with which a peer's handler ended a bulk request.
type RemoteError struct {
	Addr string
	Code uint32 // result of the handler error's Code() uint32 method, or 0 if it has none
	Text string
}

func (e *RemoteError) Error() string { return fmt.Sprintf("peer %s: %s", e.Addr, e.Text) }

func code(err error) uint32 {
	if coded, ok := errors.AsType[interface {
		Code() uint32
		error
	}](err); ok {
		return coded.Code()
	}
	return 0
}

// bulkPeer is the pool of bulk connections to one address.
type bulkPeer struct {
	slots, urgent chan struct{} // semaphores with one element per request in flight

	mu     sync.Mutex // guards the fields below; taken after Transport.mu
	idle   []*bulkConn
	closed bool
}

// bulkConn is a connection that carries one request at a time.
type bulkConn struct {
	*conn
	r      *frameReader
	expire *time.Timer // closes the connection after bulkIdle without a request
}

// Bulk sends a request to the process at addr and returns when the response starts. The caller must
// read the response from one goroutine, either to its end or until it calls Close. The reader
// returns io.EOF only after the complete response was verified, and a *RemoteError if the peer's
// handler failed. ctx can cancel the request until the end of the response has been read.
//
// A request may be executed twice if a connection breaks before the response starts. At most
// Config.BulkPerPeer responses per peer are open at a time; further calls block.
func (t *Transport) Bulk(ctx context.Context, addr string, r Request) (io.ReadCloser, error) {
	if len(r.Body) > t.cfg.MaxFrame || r.Kind == 0 || r.Kind >= firstOwnKind {
		return nil, fmt.Errorf("bulk request to %s: kind %d with %d bytes; allowed: 1 to %d, and at most %d bytes",
			addr, r.Kind, len(r.Body), firstOwnKind-1, t.cfg.MaxFrame)
	}
	p, err := t.bulkPeer(addr)
	if err != nil {
		return nil, err
	}
	slots := p.slots
	if r.Urgent {
		slots = p.urgent
	}
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("bulk request to %s: waiting for one of %d requests in flight to finish: %w",
			addr, cap(slots), ctx.Err())
	}
	a := &responseReader{t: t, p: p, slots: slots, addr: addr, ctx: ctx, request: r}
	if err := a.sendRequest(); err != nil {
		a.end(err)
		if !errors.Is(err, errComplete) {
			return nil, fmt.Errorf("bulk request to %s: %w", addr, err)
		}
	}
	return a, nil
}

func (t *Transport) bulkPeer(addr string) (*bulkPeer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, ErrClosed
	}
	p := t.bulk[addr]
	if p == nil {
		p = &bulkPeer{slots: make(chan struct{}, t.cfg.BulkPerPeer), urgent: make(chan struct{}, urgentPerPeer)}
		t.bulk[addr] = p
	}
	return p, nil
}

// responseReader reads the response to one bulk request.
type responseReader struct {
	t       *Transport
	p       *bulkPeer
	slots   chan struct{} // the semaphore that the request has entered
	addr    string
	ctx     context.Context // scoped to this one request
	request Request

	c       *bulkConn // nil after the response has ended
	unwatch func() bool
	buf     []byte
	part    []byte // unread part of buf
	total   uint64
	crc     uint32
	err     error // why the response ended; io.EOF on success
}

// sendRequest sends the request and waits for the first frame of the response. If a pooled
// connection fails, it retries on another one, because the peer may have closed the connection, or
// the connection may predate a certificate that adds this volume.
func (a *responseReader) sendRequest() error {
	for {
		c := a.p.take(a.t)
		reused := c != nil
		if !reused {
			var err error
			if c, err = a.t.dialBulk(a.ctx, a.addr); err != nil {
				return err
			}
		}
		if !a.t.watch(c) {
			_ = c.sock.Close()
			return ErrClosed
		}
		a.c, a.unwatch = c, context.AfterFunc(a.ctx, func() { _ = c.sock.Close() })
		err := a.first()
		var remote *RemoteError
		if err == nil || errors.Is(err, errComplete) || !reused || a.ctx.Err() != nil || errors.As(err, &remote) {
			return err
		}
		a.drop()
	}
}

func (a *responseReader) first() error {
	r := a.request
	if err := a.t.cfg.Handler.Authorize(a.c.peer, r.Group, r.To, r.From); err != nil {
		return &refusal{"not_a_member", fmt.Errorf("the address now belongs to %s: %w", a.c.peer, err)}
	}
	if err := a.c.write(appendFrame(nil, Header{Kind: r.Kind, Group: r.Group, From: r.From, To: r.To}, r.Body)); err != nil {
		return err
	}
	return a.next()
}

func (t *Transport) dialBulk(ctx context.Context, addr string) (*bulkConn, error) {
	c, err := t.dial(ctx, addr, protoBulk)
	if err != nil {
		return nil, err
	}
	c.setTimeout(t.cfg.BulkStall)
	b := &bulkConn{conn: c, r: &frameReader{r: bufio.NewReaderSize(c, 4096), maxBody: partBytes}}
	c.sock.dead = t.cfg.DialTimeout
	stop := context.AfterFunc(ctx, func() { _ = c.sock.Close() })
	defer stop()
	if err := readHello(b.r); err != nil {
		_ = c.sock.Close()
		return nil, err
	}
	c.sock.dead, c.sock.last = t.cfg.BulkStall, time.Time{}
	return b, nil
}

// Read implements io.Reader.
func (a *responseReader) Read(p []byte) (int, error) {
	for len(a.part) == 0 && a.err == nil {
		if err := a.next(); err != nil {
			a.end(err)
		}
	}
	if len(a.part) == 0 {
		return 0, a.err
	}
	n := copy(p, a.part)
	a.part = a.part[n:]
	return n, nil
}

// next reads the next frame of the response.
func (a *responseReader) next() error {
	h, err := a.c.r.next()
	if err != nil {
		return a.broken(truncated(err))
	}
	if h.Kind == kindBye {
		return a.broken(byeError(a.c.r))
	}
	if h.Group != a.request.Group || h.From != a.request.To || h.To != a.request.From {
		return a.broken(&garbage{"answer", "received a response to another request"})
	}
	body, err := a.c.r.body(a.buf)
	if err != nil {
		return a.broken(err)
	}
	a.buf = body[:0]
	le := binary.LittleEndian
	switch {
	case h.Kind == kindData:
		a.part, a.total, a.crc = body, a.total+uint64(len(body)), crc32.Update(a.crc, castagnoli, body)
		a.t.count.bulkBytes[inbound].Add(uint64(len(body)))
		return nil
	case h.Kind == kindEnd && len(body) == 16:
		if le.Uint64(body) != a.total || le.Uint32(body[8:]) != a.crc {
			return a.broken(&garbage{"answer", "response length or checksum does not match the trailer"})
		}
		return errComplete
	case h.Kind == kindFailed && len(body) >= 4:
		return &RemoteError{a.addr, le.Uint32(body), printable(body[4:])}
	}
	return a.broken(errKind)
}

// broken counts protocol errors. If the context was canceled, it returns the context's cause
// instead of the resulting read error.
func (a *responseReader) broken(err error) error {
	if bad, ok := errors.AsType[*garbage](err); ok {
		a.t.count.garbage.add(bad.reason)
	}
	if a.ctx.Err() != nil {
		return context.Cause(a.ctx)
	}
	return err
}

// end finishes the request. It returns the connection to the pool if the response ended with a
// trailer or a remote error, and closes the connection otherwise.
func (a *responseReader) end(err error) {
	a.t.count.requested(err)
	if a.err, a.request.Body = err, nil; errors.Is(err, errComplete) {
		a.err = io.EOF
	}
	var remote *RemoteError
	switch {
	case a.c == nil:
	case (errors.Is(err, errComplete) || errors.As(err, &remote)) && a.unwatch():
		a.t.unwatch(a.c)
		a.p.keep(a.c)
		a.c = nil
	default:
		a.drop()
	}
	<-a.slots
}

func (a *responseReader) drop() {
	a.unwatch()
	a.t.unwatch(a.c)
	_ = a.c.sock.Close()
	a.c = nil
}

// Close aborts the response if it has not been read to its end.
func (a *responseReader) Close() error {
	if a.err == nil {
		a.end(errResponseClosed)
	}
	a.part = nil
	return nil
}

var (
	errComplete       = errors.New("response complete")
	errResponseClosed = fmt.Errorf("transport: response closed before its end: %w", context.Canceled)
)

// take returns an idle connection whose certificates and roots are still current, or nil if there
// is none.
func (p *bulkPeer) take(t *Transport) *bulkConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		c := p.idle[len(p.idle)-1]
		p.idle = p.idle[:len(p.idle)-1]
		own, roots, err := t.cfg.TLS()
		if c.expire.Stop() && err == nil && own == c.own && roots == c.roots && t.cfg.Now().Before(c.ends) {
			return c
		}
		_ = c.sock.Close()
	}
	return nil
}

// keep returns a connection to the idle pool.
func (p *bulkPeer) keep(c *bulkConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = c.sock.Close()
		return
	}
	c.expire = time.AfterFunc(bulkIdle, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		_ = c.sock.Close()
		p.idle = slices.DeleteFunc(p.idle, func(o *bulkConn) bool { return o == c })
	})
	p.idle = append(p.idle, c)
}

// watch registers a request in flight so that Close can abort it. It returns false if the transport
// is already closed.
func (t *Transport) watch(c *bulkConn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.inFlight[c] = struct{}{}
	return true
}

func (t *Transport) unwatch(c *bulkConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.inFlight, c)
}

// closeBulk closes all outbound bulk connections.
func (t *Transport) closeBulk() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.inFlight {
		_ = c.sock.Close()
	}
	for _, p := range t.bulk {
		p.close()
	}
}

func (p *bulkPeer) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle {
		c.expire.Stop()
		_ = c.sock.Close()
	}
	p.idle, p.closed = nil, true
}
