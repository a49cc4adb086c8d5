package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

// A process that does not listen on a port is reached through callbacks:
//
//  1. The process keeps a connection open to each peer that may need it (KeepInTouch). The peer
//     knows it as a caller and gives it a pseudo address (Caller).
//  2. Dialing that address sends a callback request over the open connection.
//  3. The caller dials a new connection with a callback protocol. From the hello frame on, both
//     ends behave as if the peer had dialed.

// These are the ALPN protocol names of callback connections.
const (
	protoCaller     = "remora-caller/1"
	protoFramesBack = "remora-frames-back/1"
	protoBulkBack   = "remora-bulk-back/1"
)

const callerPrefix = "caller:"

// CallerAddr returns the pseudo address of a non-listening pod, whether or not the pod is
// connected.
func CallerAddr(node, pod string) string { return callerPrefix + node + "/" + pod }

// caller is a non-listening peer that keeps a callback connection to this process.
type caller struct {
	back map[string]chan *conn // connections that the caller dialed back, by protocol
	gone chan struct{}

	mu sync.Mutex // serializes writes to c
	c  *conn
}

// callers holds the callback state for both roles: callers connected to this process, and peers
// that this process calls.
type callers struct {
	mu      sync.RWMutex
	present map[callerKey]string // pseudo addresses of connected callers
	byAddr  map[string]*caller
	calling map[string]*callbackTarget
}

type callerKey struct{ node, pod string }

// callbackTarget is a peer to which this process keeps a callback connection.
type callbackTarget struct {
	stop    chan struct{}
	failing time.Time // when the connection was lost; zero while connected
	err     error
}

// Caller returns the pseudo address of a pod if the pod has a callback connection and its
// certificate names the volume. Otherwise, it returns "".
func (t *Transport) Caller(node, pod, volume string) string {
	t.callers.mu.RLock()
	defer t.callers.mu.RUnlock()
	if addr := t.callers.present[callerKey{node, pod}]; addr != "" && t.callers.byAddr[addr].c.peer.Has(volume) {
		return addr
	}
	return ""
}

func (t *Transport) callerAt(addr string) *caller {
	t.callers.mu.RLock()
	defer t.callers.mu.RUnlock()
	return t.callers.byAddr[addr]
}

// serveCaller registers a caller until its connection ends or is replaced by a newer one.
func (t *Transport) serveCaller(c *conn) error {
	key, addr := callerKey{c.peer.Node, c.peer.Pod}, CallerAddr(c.peer.Node, c.peer.Pod)
	this := &caller{c: c, gone: make(chan struct{}),
		back: map[string]chan *conn{protoFramesBack: make(chan *conn), protoBulkBack: make(chan *conn)}}
	t.probe(c)
	t.callers.mu.Lock()
	if before := t.callers.byAddr[addr]; before != nil {
		_ = before.c.sock.Close()
	}
	t.callers.present[key], t.callers.byAddr[addr] = addr, this
	t.callers.mu.Unlock()

	_, err := c.Read(make([]byte, 1)) // callers send nothing, so this blocks until the connection ends

	close(this.gone)
	t.callers.mu.Lock()
	defer t.callers.mu.Unlock()
	if t.callers.byAddr[addr] == this {
		delete(t.callers.byAddr, addr)
		delete(t.callers.present, key)
	}
	return err
}

// probe enables TCP keepalives, so that the kernel detects a dead peer on an idle connection.
func (t *Transport) probe(c *conn) {
	if tcp, ok := c.sock.Conn.(*net.TCPConn); ok {
		// This fails only on a closed socket, which the next read reports.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: t.cfg.DeadAfter / 2, Interval: time.Second})
	}
}

// dialCaller asks a caller to dial back and returns the resulting connection.
func (t *Transport) dialCaller(ctx context.Context, addr, protocol string) (*conn, error) {
	p := t.callerAt(addr)
	if p == nil {
		return nil, errors.New("peer does not listen and has no callback connection to this process")
	}
	back := protoFramesBack
	if protocol == protoBulk {
		back = protoBulkBack
	}
	p.mu.Lock()
	err := p.c.write(appendFrame(nil, Header{Kind: kindCallBack}, []byte(back)))
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case c := <-p.back[back]:
		return c, nil
	case <-p.gone:
		return nil, errors.New("peer closed its callback connection")
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(t.cfg.DialTimeout):
		return nil, fmt.Errorf("peer did not dial back within %v", t.cfg.DialTimeout)
	}
}

// calledBack passes a dialed-back connection to the waiting dialCaller. It returns false if no dial
// is waiting.
func (t *Transport) calledBack(c *conn, protocol string) bool {
	p := t.callerAt(CallerAddr(c.peer.Node, c.peer.Pod))
	if p == nil {
		return false
	}
	select {
	case p.back[protocol] <- c:
		return true
	case <-time.After(grace):
		return false
	}
}

// KeepInTouch maintains callback connections to exactly the given addresses, so that those
// processes can reach this one although it does not listen.
func (t *Transport) KeepInTouch(addrs []string) {
	t.callers.mu.Lock()
	defer t.callers.mu.Unlock()
	for addr, k := range t.callers.calling {
		if !slices.Contains(addrs, addr) {
			close(k.stop)
			delete(t.callers.calling, addr)
		}
	}
	for _, addr := range addrs {
		if t.callers.calling[addr] == nil {
			k := &callbackTarget{stop: make(chan struct{}), failing: time.Now(), err: errors.New("no response from " + addr)}
			t.callers.calling[addr] = k
			t.start(func(ctx context.Context) { t.keepInTouch(ctx, addr, k) })
		}
	}
}

// Isolated returns a connection error if every KeepInTouch address has been unreachable for at
// least the given duration. Otherwise, it returns nil.
func (t *Transport) Isolated(since time.Duration) (err error) {
	t.callers.mu.RLock()
	defer t.callers.mu.RUnlock()
	for _, k := range t.callers.calling {
		if k.failing.IsZero() || time.Since(k.failing) < since {
			return nil
		}
		err = k.err
	}
	return err
}

func (t *Transport) keepInTouch(life context.Context, addr string, k *callbackTarget) {
	ctx, cancel := context.WithCancel(life)
	var calling sync.WaitGroup
	defer calling.Wait()
	defer cancel()
	retry := backoff.Exponential{First: t.cfg.BackoffMin, Max: t.cfg.BackoffMax}
	note := func(err error) {
		t.callers.mu.Lock()
		defer t.callers.mu.Unlock()
		if k.err = err; err == nil {
			k.failing = time.Time{}
			retry.Reset()
		} else if k.failing.IsZero() {
			k.failing = time.Now()
		}
	}
	calling.Go(func() {
		for ctx.Err() == nil {
			note(t.call(ctx, addr, func() { note(nil) }))
			retry.Wait(ctx)
		}
	})
	select {
	case <-life.Done():
	case <-k.stop:
	}
}

// call opens one callback connection and serves its dial-back requests until the connection ends.
func (t *Transport) call(ctx context.Context, addr string, accepted func()) error {
	c, err := t.dial(ctx, addr, protoCaller)
	if err != nil {
		return err
	}
	defer c.sock.Close()
	defer context.AfterFunc(ctx, func() { _ = c.sock.Close() })()
	t.probe(c)
	r := &frameReader{r: c, maxBody: maxText}
	if err := readHello(r); err != nil {
		return err
	}
	for accepted(); ; {
		h, err := r.next()
		if err != nil {
			return err
		}
		protocol, err := r.text()
		if err != nil || h.Kind != kindCallBack || protocol != protoFramesBack && protocol != protoBulkBack {
			return errors.Join(err, errKind)
		}
		t.start(func(ctx context.Context) {
			if c, err := t.dial(ctx, addr, protocol); err == nil { // on failure, the peer repeats its request
				t.serveConn(ctx, c)
			}
		})
	}
}
