package remote

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// packet is one write. A packet without data closes the connection.
type packet struct {
	due  time.Time
	data []byte
}

// pipeEnd is one end of a connection with latency. Its writes do not block.
type pipeEnd struct {
	ctx    context.Context
	cancel context.CancelFunc
	peer   *pipeEnd
	delay  func() time.Duration
	muted  atomic.Bool          // later writes, and the close, do not reach the peer
	drops  func(bytes int) bool // may be nil; a dropped write mutes the end, as in TCP
	// onControl, if not nil, is called when the end begins a control connection.
	onControl func()
	stalled   atomic.Pointer[time.Time] // nothing is read until then

	in     chan packet
	unread []byte
}

func newPipe(ctx context.Context, delay func() time.Duration) (a, b *pipeEnd) {
	a, b = &pipeEnd{}, &pipeEnd{}
	a.peer, b.peer = b, a
	for _, e := range []*pipeEnd{a, b} {
		e.ctx, e.cancel = context.WithCancel(ctx)
		e.delay, e.in = delay, make(chan packet, 2*maxWaits)
	}
	return a, b
}

func (e *pipeEnd) Read(b []byte) (int, error) {
	if len(e.unread) == 0 {
		select {
		case <-e.ctx.Done():
		case p := <-e.in:
			backoff.Sleep(e.ctx, time.Until(p.due))
			if until := e.stalled.Load(); until != nil {
				backoff.Sleep(e.ctx, time.Until(*until))
			}
			if p.data == nil {
				return 0, io.EOF
			}
			e.unread = p.data
		}
	}
	if e.ctx.Err() != nil {
		return 0, net.ErrClosed
	}
	n := copy(b, e.unread)
	e.unread = e.unread[n:]
	return n, nil
}

func (e *pipeEnd) Write(parts ...[]byte) error {
	data := bytes.Join(parts, nil)
	if e.onControl != nil && len(data) > headerSize && string(data[:4]) == magic && kind(data[5]) == kindControl {
		e.onControl()
	}
	if e.drops != nil && e.drops(len(data)) {
		e.muted.Store(true)
	}
	if e.ctx.Err() != nil {
		return net.ErrClosed
	} else if e.muted.Load() {
		return nil
	}
	select {
	case e.peer.in <- packet{due: time.Now().Add(e.delay()), data: data}:
		return nil
	default:
		return io.ErrShortWrite // the peer accepts no data
	}
}

func (e *pipeEnd) Close() error {
	_ = e.Write(nil) // fails if the end is closed already
	e.cancel()
	return nil
}

// partition silences both directions.
func (e *pipeEnd) partition() {
	e.muted.Store(true)
	e.peer.muted.Store(true)
}

// stall delays what this end receives during the next d.
func (e *pipeEnd) stall(d time.Duration) { e.stalled.Store(new(time.Now().Add(d))) }

// reset fails this end only. The peer still receives what was in flight.
func (e *pipeEnd) reset() {
	e.muted.Store(true)
	e.cancel()
}
