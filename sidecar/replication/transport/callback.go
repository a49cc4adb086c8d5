package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// A process that does not listen is reached all the same:
//
//  1. It keeps a connection to each process that may want it (KeepInTouch). There it is a caller, with an
//     address of its own (Caller).
//  2. To dial that address is to ask over this connection for another one.
//  3. The caller dials, with a protocol that says so, and from the hello on both ends do as if the other had
//     dialled.

// The protocols of these connections.
const (
	protoCaller     = "remora-caller/1"
	protoFramesBack = "remora-frames-back/1"
	protoBulkBack   = "remora-bulk-back/1"
)

const callerPrefix = "caller:"

// CallerAddr is the address of a pod's process, whether it keeps in touch or not.
func CallerAddr(node, pod string) string { return callerPrefix + node + "/" + pod }

// caller is a peer that keeps in touch.
type caller struct {
	back map[string]chan *conn // what it has dialled, by the protocol that was asked for
	gone chan struct{}

	mu sync.Mutex // held over a write
	c  *conn
}

// callers are both ends' state.
type callers struct {
	mu      sync.RWMutex
	present map[callerKey]string // addresses
	byAddr  map[string]*caller
	calling map[string]*callbackTarget
}

type callerKey struct{ node, pod string }

// touch is the other end: a process that this one keeps in touch with.
type callbackTarget struct {
	stop    chan struct{}
	failing time.Time // since when there is no connection; zero: there is one
	err     error
}

// Caller is the address of a pod's process while it keeps in touch, if it has the volume; else "".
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

// serveCaller counts a peer as present until its connection ends, or a newer one takes its place.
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

	_, err := c.Read(make([]byte, 1)) // it sends nothing

	close(this.gone)
	t.callers.mu.Lock()
	defer t.callers.mu.Unlock()
	if t.callers.byAddr[addr] == this {
		delete(t.callers.byAddr, addr)
		delete(t.callers.present, key)
	}
	return err
}

// probe has the kernel find out that the other end of a silent connection is gone.
func (t *Transport) probe(c *conn) {
	if tcp, ok := c.sock.Conn.(*net.TCPConn); ok {
		// It fails for a closed socket, which the next read says.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: t.cfg.DeadAfter / 2, Interval: time.Second})
	}
}

// dialCaller has a caller dial.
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

// calledBack hands a connection to who has asked for it; false if nobody waits.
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

// KeepInTouch lets the processes at these addresses, and no others, reach this one.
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

// Isolated tells why none of them has been reached for so long; nil if one was.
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
	pause := t.cfg.BackoffMin
	note := func(err error) {
		t.callers.mu.Lock()
		defer t.callers.mu.Unlock()
		if k.err = err; err == nil {
			k.failing, pause = time.Time{}, t.cfg.BackoffMin
		} else if k.failing.IsZero() {
			k.failing = time.Now()
		}
	}
	calling.Go(func() {
		for ctx.Err() == nil {
			note(t.call(ctx, addr, func() { note(nil) }))
			select {
			case <-ctx.Done():
			case <-time.After(pause):
				pause = min(2*pause, t.cfg.BackoffMax)
			}
		}
	})
	select {
	case <-life.Done():
	case <-k.stop:
	}
}

// call is the life of one connection of a caller.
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
			if c, err := t.dial(ctx, addr, protocol); err == nil { // else the other end asks again
				t.serveConn(ctx, c)
			}
		})
	}
}
