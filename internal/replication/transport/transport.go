package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Transport sends and receives frames and bulk requests. It is safe for concurrent use.
type Transport struct {
	cfg      Config
	listener net.Listener
	count    counters
	lines    *lines
	callers  callers
	opened   time.Time
	lastSeen sync.Map // node name to time.Time; see Silence

	spawn  func(func(ctx context.Context)) bool // like start, but mu must be held
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// mu guards the fields below. Send holds a read lock during a push, so that the link cannot be
	// retired concurrently.
	mu       sync.RWMutex
	closed   bool
	links    map[string]*link
	bulk     map[string]*bulkPeer
	inFlight map[*bulkConn]struct{} // connections with a bulk request in flight
}

// Open starts a transport and, if configured, its listener. Canceling ctx stops the transport like
// Close, but only Close waits for the goroutines.
func Open(ctx context.Context, cfg Config) (*Transport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if _, _, err := cfg.TLS(); err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	listener := cfg.Listener
	if cfg.Listen != "" {
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp", cfg.Listen)
	}
	if err != nil {
		return nil, fmt.Errorf("transport: %w; choose another address, or port 0 for any free port", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	t := &Transport{cfg: cfg, listener: listener, cancel: cancel, lines: newLines(cfg.Logger, cfg.LogEvery),
		links: map[string]*link{}, bulk: map[string]*bulkPeer{},
		inFlight: map[*bulkConn]struct{}{}, opened: time.Now(),
		callers: callers{present: map[callerKey]string{}, byAddr: map[string]*caller{}, calling: map[string]*callbackTarget{}}}
	t.spawn = func(f func(context.Context)) bool {
		if t.closed {
			return false
		}
		t.wg.Go(func() { f(ctx) })
		return true
	}
	if listener != nil {
		t.spawn(t.accept)
	}
	return t, nil
}

// start runs f in a goroutine that Close waits for. It returns false if the transport is closed.
func (t *Transport) start(f func(context.Context)) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.spawn(f)
}

// Addr returns the listening address, including the port.
func (t *Transport) Addr() string { return t.listener.Addr().String() }

// Close closes all connections and waits for all goroutines. Queued frames are lost.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.closeBulk()
	var err error
	if t.listener != nil {
		err = t.listener.Close()
	}
	if errors.Is(err, net.ErrClosed) { // the context was already canceled
		err = nil
	}
	t.wg.Wait()
	return err
}

// Send queues a frame for the process at addr and never blocks. It returns false if the frame was
// dropped because the peer's queue is full, the peer is unreachable, the frame is too long, or the
// transport is closed. A true result does not guarantee delivery.
//
// The parts are concatenated to form the body. They are copied, except for parts after the first
// that have at least lentBytes (32 KiB); those must not change while h.Buffers have references.
func (t *Transport) Send(addr string, h Header, parts ...[]byte) bool {
	return t.queue(addr, h, true, parts)
}

// Queue is like Send, but the frame may stay queued until any goroutine calls Flush or Send for the
// same address.
func (t *Transport) Queue(addr string, h Header, parts ...[]byte) bool {
	return t.queue(addr, h, false, parts)
}

// Flush sends the frames queued for addr and never blocks. If possible, it writes them from the
// caller's goroutine, which avoids a wake-up and combines them into one write (flush.go).
// Otherwise, it wakes the link, as Send does.
func (t *Transport) Flush(addr string) {
	t.mu.RLock()
	l := t.links[addr]
	t.mu.RUnlock()
	if l != nil {
		l.flush()
	}
}

func (t *Transport) queue(addr string, h Header, wake bool, parts [][]byte) bool {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	why := dropTooLong
	if size <= t.cfg.MaxFrame && h.Kind != 0 && h.Kind < firstOwnKind {
		why = t.push(addr, h, wake, parts)
	}
	if why == dropNone {
		return true
	}
	t.count.dropped[why].Add(1)
	return false
}

func (t *Transport) push(addr string, h Header, wake bool, parts [][]byte) dropReason {
	now := time.Now()
	t.mu.RLock()
	if l := t.links[addr]; l != nil && !t.closed {
		defer t.mu.RUnlock()
		return l.q.push(now, h, wake, parts...)
	}
	t.mu.RUnlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return dropClosed
	}
	l := t.links[addr]
	if l == nil {
		l = &link{t: t, addr: addr, q: newQueue(t.cfg.QueueBytes, now)}
		t.links[addr] = l
		t.spawn(l.run)
	}
	return l.q.push(now, h, wake, parts...)
}

// retire removes an idle link. It returns false if the link is still in use.
func (t *Transport) retire(l *link) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !l.q.idle(time.Now().Add(-t.cfg.IdleAfter)) {
		return false
	}
	delete(t.links, l.addr)
	return true
}
