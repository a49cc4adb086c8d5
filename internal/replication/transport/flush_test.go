package transport

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// direct wraps a Handler to implement Allower and Drainer, and counts the calls.
type direct struct {
	Handler
	refuse    atomic.Bool
	requested atomic.Int64
	drained   chan int // number of frames that each Drained call covered
	frames    atomic.Int64
}

func directly(d *direct) func(*Config) {
	d.drained = make(chan int, 1<<16)
	return func(c *Config) { d.Handler, c.Handler = c.Handler, d }
}

func (d *direct) Allows(Identity, uint64, uint64, uint64) bool {
	d.requested.Add(1)
	return !d.refuse.Load()
}

func (d *direct) Receive(who Identity, f Frame) {
	d.frames.Add(1)
	d.Handler.Receive(who, f)
}

func (d *direct) Drained() {
	d.drained <- int(d.frames.Swap(0))
}

// connected sends one frame from a to b and returns the link once it is connected and idle.
func connected(t *testing.T, a, b *peer) *link {
	require.True(t, a.Send(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}))
	b.frames(t, 1)
	l := a.links[b.Addr()]
	require.Eventually(t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		n, _ := l.q.waiting(nil)
		return l.c != nil && n == 0 && len(l.q.wake) == 0
	}, waitTimeout, time.Millisecond)
	return l
}

func numbered(n uint64, size int) []byte {
	return binary.LittleEndian.AppendUint64(make([]byte, 0, size), n)[:size]
}

// TestFlushWritesSynchronously checks that queued frames wait for Flush, and that Flush writes them
// in order without waking the link's goroutine.
func TestFlushWritesSynchronously(t *testing.T) {
	w, mine, theirs := newWorld(t), &direct{}, &direct{}
	quiet := func(c *Config) { c.DeadAfter = time.Hour } // a ping would make the link check its queue
	a, b := w.peer("db-0", directly(mine), quiet), w.peer("db-1", directly(theirs), quiet)
	l := connected(t, a, b)
	sent := a.count.frames[outbound].Load()
	for round := range 100 {
		for k := range 3 {
			require.True(t, a.Queue(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}, numbered(uint64(3*round+k), 4096)))
		}
		require.Empty(t, l.q.wake)
		require.Equal(t, sent+uint64(3*round), a.count.frames[outbound].Load())
		a.Flush(b.Addr())
		require.Empty(t, l.q.wake, "the link's goroutine is not needed")
		require.Equal(t, sent+uint64(3*round+3), a.count.frames[outbound].Load(), "written when Flush returns")
	}
	for i, f := range b.frames(t, 301)[1:] {
		require.Equal(t, numbered(uint64(i), 4096), f.Body)
	}
	require.Positive(t, mine.requested.Load())
	a.Flush("127.0.0.1:1") // an address without a link is ignored
}

// TestDrained checks that Drained is called once per batch of frames and eventually covers every
// frame.
func TestDrained(t *testing.T) {
	w, theirs := newWorld(t), &direct{}
	a, b := w.peer("db-0", directly(&direct{})), w.peer("db-1", directly(theirs))
	connected(t, a, b)
	total, calls := 0, 0
	const frames = 400
	for range frames {
		require.True(t, a.Queue(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}, numbered(1, 100)))
	}
	a.Flush(b.Addr())
	deadline := time.After(waitTimeout)
	for total < frames+1 { // connected sent one more frame
		select {
		case n := <-theirs.drained:
			require.Positive(t, n)
			total, calls = total+n, calls+1
		case <-deadline:
			t.Fatalf("%d of %d frames were followed by Drained", total, frames+1)
		}
	}
	require.Equal(t, frames+1, total)
	require.Less(t, calls, frames/4, "Drained must cover batches of frames")
}

// TestFlushNeverBlocks checks that Flush returns when the socket buffers are full, and that all
// frames are later delivered in order.
func TestFlushNeverBlocks(t *testing.T) {
	w := newWorld(t)
	a, b := w.peer("db-0", directly(&direct{}), func(c *Config) { c.QueueBytes = 64 << 20 }), w.peer("db-1")
	l := connected(t, a, b)
	release := b.holds(t)
	const size, frames = 60 << 10, 400 // more than both socket buffers hold
	hasPending := false
	for i := range uint64(frames) {
		require.True(t, a.Queue(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}, numbered(i, size)))
		a.Flush(b.Addr())
		if l.mu.TryLock() {
			hasPending = hasPending || l.c.sock.hasPending()
			l.mu.Unlock()
		} else {
			hasPending = true // the link's goroutine is blocked in a write
		}
	}
	require.True(t, hasPending, "the socket buffers never filled up, so the test proves nothing")
	release()
	for i, f := range b.frames(t, frames+1)[1:] {
		require.Equal(t, uint64(i), binary.LittleEndian.Uint64(f.Body))
		require.Len(t, f.Body, size)
	}
}

// TestPendingBytesAreWrittenFirst checks that buffered data is sent before any later write, such as
// a ping or the TLS close notification.
func TestPendingBytesAreWrittenFirst(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	far, err := listener.Accept()
	require.NoError(t, err)
	defer far.Close()
	s := &socket{Conn: near, buf: []byte("left ")}
	s.direct()
	require.True(t, s.hasPending())
	_, err = s.Write([]byte("behind"))
	require.NoError(t, err)
	require.False(t, s.hasPending())
	s.hold()
	_, err = s.Write([]byte(" held"))
	require.NoError(t, err)
	require.NoError(t, s.tryFlush())
	require.NoError(t, near.Close())
	got, err := io.ReadAll(far)
	require.NoError(t, err)
	require.Equal(t, "left behind held", string(got))
	s.hold()
	_, err = s.Write([]byte("lost"))
	require.NoError(t, err)
	require.Error(t, s.tryFlush(), "a connection that is closed")
}

// TestFlushDefersUnconfirmedFrames checks that a frame that Allows rejects is left to the link's
// goroutine, which can wait for Authorize.
func TestFlushDefersUnconfirmedFrames(t *testing.T) {
	w, mine := newWorld(t), &direct{}
	a, b := w.peer("db-0", directly(mine)), w.peer("db-1")
	connected(t, a, b)
	mine.refuse.Store(true)
	require.True(t, a.Queue(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}))
	a.Flush(b.Addr())
	b.frames(t, 2) // Authorize allows the frame
}

// TestConcurrentFlush checks that frames from many goroutines arrive exactly once and in per-sender
// order, despite pings and connection renewals.
func TestConcurrentFlush(t *testing.T) {
	w, theirs := newWorld(t), &direct{}
	a := w.peer("db-0", directly(&direct{}), func(c *Config) { c.Tick = 2 * time.Millisecond })
	b := w.peer("db-1", directly(theirs))
	l := connected(t, a, b)
	const writers, each = 8, 300
	var done sync.WaitGroup
	for n := range uint64(writers) {
		done.Go(func() {
			for i := range uint64(each) {
				if !a.Queue(b.Addr(), Header{Kind: 1, Group: n, From: 1, To: 2}, numbered(i, int(64+i%2000))) {
					t.Errorf("frame %d of %d was dropped", i, n)
				}
				a.Flush(b.Addr())
				if i%100 == 50 {
					l.mu.Lock()
					if l.c != nil {
						l.c.refused.Store(true) // renew the connection at the next tick
					}
					l.mu.Unlock()
				}
			}
		})
	}
	done.Wait()
	next := map[uint64]uint64{}
	for _, f := range b.frames(t, writers*each+1)[1:] {
		require.Equal(t, next[f.Group], binary.LittleEndian.Uint64(f.Body), "of writer %d", f.Group)
		next[f.Group]++
	}
}
