package probe

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"time"
)

const (
	linkTimeout = 5 * time.Second // for each stage
	// largeBytes fills several jumbo frames, and fits into the socket buffers, so that a write
	// returns before the echo is read.
	largeBytes = 32 << 10
)

// echo returns everything that it receives, until ctx is canceled.
func echo(ctx context.Context, l net.Listener) error {
	var connections sync.WaitGroup
	defer connections.Wait()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		connections.Go(func() {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { _ = c.Close() })()
			_, _ = io.Copy(c, c) // the peer reports failures
		})
	}
}

func measureLinks(ctx context.Context, peers []string, port int) []Link {
	links := make([]Link, len(peers))
	var all sync.WaitGroup
	for i, peer := range peers {
		all.Go(func() { links[i] = measureLink(ctx, net.JoinHostPort(peer, strconv.Itoa(port)), linkTimeout) })
	}
	all.Wait()
	return links
}

func measureLink(ctx context.Context, address string, timeout time.Duration) (l Link) {
	c, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return Link{Fault: Unreachable, Error: err.Error()}
	}
	defer c.Close()
	exchange := func(message []byte) error {
		_ = c.SetDeadline(time.Now().Add(timeout)) // fails only on a closed connection, as the write then does
		if _, err := c.Write(message); err != nil {
			return err
		}
		_, err := io.ReadFull(c, message)
		return err
	}
	l.MTU = mtuOf(c.LocalAddr())
	if l.RoundTrip, err = repeat(50, time.Second, func() error { return exchange([]byte{0}) }); err != nil {
		l.Fault, l.Error = Unreachable, err.Error()
	} else if err := exchange(make([]byte, largeBytes)); err != nil {
		l.Fault, l.Error = LargePackets, err.Error()
	}
	return l
}

// mtuOf returns the MTU of the interface that has a local address, or 0 if it is unknown.
func mtuOf(local net.Addr) int {
	own, _ := local.(*net.TCPAddr)
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if n, ok := a.(*net.IPNet); ok && own != nil && n.IP.Equal(own.IP) {
				return i.MTU
			}
		}
	}
	return 0
}
