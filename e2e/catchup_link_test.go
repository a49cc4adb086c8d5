//go:build catchup

package e2e

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

var (
	linkMiB   = flag.Int("link-content", 4<<10, "MiB of the large file that is rebuilt over a limited link")
	linkFiles = flag.Int("link-files", 100_000, "number of 8 KiB files that are rebuilt over a limited link")
)

const (
	linkRate  = 1e9 / 8              // bytes per second, for all connections and both directions together
	linkDelay = 2 * time.Millisecond // in each direction
)

// TestCatchUpOverLink measures the replacement of a lost node over a link of 1 Gbit/s. The time
// runs from the request for a replacement until three voters are in sync.
func TestCatchUpOverLink(t *testing.T) {
	rebuild := func(t *testing.T, totalMiB, files int) time.Duration {
		needRoot(t)
		link := isolateBehindLink(t)
		i := startUnlimited(t)
		i.populate(totalMiB, files, 8<<10)
		i.growToThree()
		link.limited.Store(true)
		i.loseFollower()
		took := i.timeUntilInSync()
		require.GreaterOrEqual(t, link.carried.Load(), max(int64(totalMiB)<<20, int64(files)*8<<10),
			"the rebuild bypassed the link")
		i.verify()
		return took
	}
	t.Run("large", func(t *testing.T) {
		took := rebuild(t, *linkMiB, 0)
		share := float64(*linkMiB) * (1 << 20) / took.Seconds() / linkRate
		t.Logf("FIGURE %d MiB over 1 Gbit/s: %v, %.2f of the link", *linkMiB, took, share)
		assert.GreaterOrEqual(t, share, 0.8)
	})
	t.Run("small", func(t *testing.T) {
		took := rebuild(t, 0, *linkFiles)
		rate := float64(*linkFiles) / took.Seconds()
		t.Logf("FIGURE %d files of 8 KiB over 1 Gbit/s: %v, %.0f files per second", *linkFiles, took, rate)
		assert.GreaterOrEqual(t, rate, 5000.0)
	})
}

// sharedLink is a TCP proxy whose connections share linkRate and are delayed by linkDelay. It
// replaces netem, which not every kernel has. It does not model packet loss or congestion control.
type sharedLink struct {
	limited atomic.Bool  // until it is set, data passes at full speed
	carried atomic.Int64 // bytes that have passed while limited
	running sync.WaitGroup

	mu        sync.Mutex
	busyUntil time.Time
}

// isolateBehindLink moves the calling goroutine, and the processes that it starts, into a new
// network namespace in which all TCP connections pass through the returned link.
func isolateBehindLink(t *testing.T) *sharedLink {
	runtime.LockOSThread() // never unlocked, so that the thread ends with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	namespace, err := os.Open("/proc/thread-self/ns/net")
	require.NoError(t, err)
	tools := &instance{t: t}
	tools.program("", nil, "ip", "link", "set", "lo", "up").run(time.Minute)
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	tools.program("", nil, "nft", "-f", "-").input(fmt.Sprintf(`table ip remora_link {
		chain c { type nat hook output priority -100; ip saddr 127.0.0.1 meta l4proto tcp dnat to %s; }
	}
	`, listener.Addr())).run(time.Minute)
	link := &sharedLink{}
	link.running.Go(func() {
		runtime.LockOSThread()
		if assert.NoError(t, unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)) {
			link.serve(listener)
		}
	})
	t.Cleanup(func() {
		assert.NoError(t, listener.Close())
		link.running.Wait()
		assert.NoError(t, namespace.Close())
	})
	return link
}

// serve connects each accepted connection to its original destination. It dials from the calling
// goroutine, which is in the network namespace, and from an address that is not redirected.
func (l *sharedLink) serve(listener *net.TCPListener) {
	for from, err := listener.AcceptTCP(); err == nil; from, err = listener.AcceptTCP() {
		var to *net.TCPConn
		destination, err := originalDestination(from)
		if err == nil {
			to, err = net.DialTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, destination)
		}
		if err != nil { // the destination has exited
			_ = from.Close()
			continue
		}
		l.running.Go(func() { l.forward(to, from) })
		l.running.Go(func() { l.forward(from, to) })
	}
}

// originalDestination returns the loopback address that a redirected connection was meant for.
func originalDestination(c *net.TCPConn) (*net.TCPAddr, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	var option *unix.IPv6Mreq // only used as a buffer for a sockaddr_in
	controlErr := raw.Control(func(fd uintptr) {
		option, err = unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST)
	})
	if err := errors.Join(controlErr, err); err != nil {
		return nil, err
	}
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(binary.BigEndian.Uint16(option.Multiaddr[2:]))}, nil
}

// forward copies one direction of a connection, and closes both ends when it ends. At most 1 MiB is
// in flight, which is twice what the link carries in a round trip.
func (l *sharedLink) forward(to, from net.Conn) {
	type segment struct {
		data []byte
		due  time.Time
	}
	const segments, segmentBytes = 16, 64 << 10
	inFlight, spare := make(chan segment, segments), make(chan []byte, segments)
	for range segments {
		spare <- make([]byte, segmentBytes)
	}
	l.running.Go(func() {
		defer close(inFlight)
		for buffer := range spare {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- segment{buffer[:n], l.arrival(n)}
		}
	})
	for s := range inFlight {
		time.Sleep(time.Until(s.due))
		if _, err := to.Write(s.data); err != nil {
			_ = from.Close()
		}
		spare <- s.data[:segmentBytes]
	}
	_, _ = from.Close(), to.Close()
}

// arrival queues n bytes on the link, and returns when they reach the other end.
func (l *sharedLink) arrival(n int) time.Time {
	now := time.Now()
	if !l.limited.Load() {
		return now
	}
	l.carried.Add(int64(n))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.busyUntil.Before(now) {
		l.busyUntil = now
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(n) * time.Second / linkRate)
	return l.busyUntil.Add(linkDelay)
}
