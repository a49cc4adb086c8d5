package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"hash/crc32"
	"sync"
	"time"
)

// partBytes is the maximum number of response bytes in one frame.
const partBytes = 64 << 10

// serveBulk serves bulk requests one at a time until the connection ends.
func (t *Transport) serveBulk(ctx context.Context, c *conn) error {
	c.setTimeout(t.cfg.BulkStall)
	peek := bufio.NewReaderSize(c, 4096)
	r := &frameReader{r: peek, maxBody: t.cfg.MaxFrame}
	w := &responseWriter{send: c.write}
	for {
		c.sock.dead, c.sock.last = t.cfg.IdleAfter, time.Time{}
		h, err := r.next()
		if err != nil {
			return err
		}
		if h.Kind >= firstOwnKind {
			return errKind
		}
		if err := t.recheckPeer(c); err != nil {
			return err
		}
		if err := t.cfg.Handler.Authorize(c.peer, h.Group, h.From, h.To); err != nil {
			return &refusal{"not_a_member", err}
		}
		body, err := r.body(nil)
		if err != nil {
			return err
		}
		if err := t.serveRequest(ctx, c, peek, w, Request{Kind: h.Kind, Group: h.Group, From: h.From, To: h.To, Body: body}); err != nil {
			return err
		}
	}
}

// serveRequest serves one bulk request. The client sends nothing until the response ends, so a
// goroutine reads from the connection in order to cancel the handler if the client disconnects.
func (t *Transport) serveRequest(ctx context.Context, c *conn, peek *bufio.Reader, w *responseWriter, r Request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.sock.dead = 0
	if err := c.sock.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		if _, err := peek.Peek(1); err != nil {
			cancel()
		}
	}()
	w.begin(Header{Group: r.Group, From: r.To, To: r.From})
	keepAlive := time.NewTicker(t.cfg.BulkStall / 4)
	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		w.keepAlive(keepAlive.C, stop)
	}()
	err := t.cfg.Handler.Bulk(ctx, c.peer, r, w)
	keepAlive.Stop()
	close(stop)
	<-stopped
	t.count.served(err)
	if err := w.end(err); err != nil {
		_ = c.sock.Close()
		<-gone
		return err
	}
	t.count.bulkBytes[outbound].Add(w.total)
	_ = c.sock.SetReadDeadline(time.Now().Add(t.cfg.IdleAfter))
	<-gone
	return nil
}

// responseWriter splits the response that a handler writes into frames.
type responseWriter struct {
	send func(...[]byte) error // does not retain its argument
	h    Header

	// mu guards the fields below. It is held during network writes, which is harmless because every
	// waiter needs the same connection.
	mu    sync.Mutex
	buf   []byte // space for a frame header, followed by buffered response data
	sent  bool   // a frame was sent since the last keepalive tick
	total uint64
	crc   uint32
	err   error
}

func (a *responseWriter) begin(h Header) {
	a.h, a.total, a.crc, a.err = h, 0, 0, nil
	if a.buf == nil {
		a.buf = make([]byte, 0, headerBytes+partBytes)
	}
	a.buf = a.buf[:headerBytes]
}

// Write buffers response data and sends a frame whenever the buffer is full.
func (a *responseWriter) Write(p []byte) (n int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(p) > 0 && a.err == nil {
		k := min(len(p), cap(a.buf)-len(a.buf))
		a.buf = append(a.buf, p[:k]...)
		p, n = p[k:], n+k
		if len(a.buf) == cap(a.buf) {
			a.part()
		}
	}
	return n, a.err
}

// part sends the buffered data as one frame.
func (a *responseWriter) part() {
	if frame := a.frame(); a.err == nil {
		a.err = a.send(frame)
	}
}

// frame empties the buffer, and returns its data as a frame that is valid until the next Write.
func (a *responseWriter) frame() []byte {
	frame, body := a.buf, a.buf[headerBytes:]
	crc := crc32.Checksum(body, castagnoli)
	a.total += uint64(len(body))
	a.crc = crc32.Update(a.crc, castagnoli, body)
	a.h.Kind = kindData
	appendHeader(a.buf[:0], a.h, len(body), crc)
	a.buf, a.sent = a.buf[:headerBytes], true
	return frame
}

// keepAlive sends the buffered data, or an empty data frame, on each tick if nothing was sent since
// the previous tick.
func (a *responseWriter) keepAlive(tick <-chan time.Time, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-tick:
		}
		a.mu.Lock()
		if !a.sent {
			a.part()
		}
		a.sent = false
		a.mu.Unlock()
	}
}

// end sends the remaining data and the trailer, or the handler's error if it failed. Data and trailer
// share one write, because TCP pacing can delay a second packet by half a round trip.
func (a *responseWriter) end(failed error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	var last []byte
	if failed == nil && len(a.buf) > headerBytes {
		last = a.frame()
	}
	if a.err != nil {
		return a.err
	}
	le := binary.LittleEndian
	if failed != nil {
		a.h.Kind = kindFailed
		return a.send(appendFrame(nil, a.h, le.AppendUint32(nil, code(failed)), []byte(clip(failed.Error()))))
	}
	a.h.Kind = kindEnd
	trailer := le.AppendUint32(le.AppendUint64(nil, a.total), a.crc)
	return a.send(appendFrame(last, a.h, le.AppendUint32(trailer, 0)))
}
