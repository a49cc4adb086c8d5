// Package reach tests whether a node exchanges full packets with the keepers of other nodes. That separates
// a fault of the node from one that would follow a pod, such as a NetworkPolicy.
package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/volume/health"
)

// A keeper must respond several times within the timeout, because a link that loses many packets often passes one test.
const (
	timeout = 3 * time.Second
	rounds  = 4
)

// Unreachable tests keepers concurrently, given their addresses by node. It returns the sorted nodes that fail.
func Unreachable(ctx context.Context, keepers map[string]string) (nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var tests sync.WaitGroup
	var mu sync.Mutex
	for node, address := range keepers {
		tests.Go(func() {
			passed := 0
			for passed < rounds && echoes(ctx, address) {
				passed++
			}
			if passed < rounds {
				mu.Lock()
				defer mu.Unlock()
				nodes = append(nodes, node)
			}
		})
	}
	tests.Wait()
	slices.Sort(nodes)
	return nodes
}

// echoes sends a ClientHello that exceeds a jumbo frame, and waits until the keeper closes the connection. An
// older keeper does that without returning the ClientHello.
func echoes(ctx context.Context, address string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	padding := slices.Repeat([]string{strings.Repeat("p", 250)}, 40)
	// The handshake always fails, because the response is no ServerHello.
	_ = tls.Client(conn, &tls.Config{ServerName: health.EchoService, NextProtos: padding, MinVersion: tls.VersionTLS13}).Handshake()
	_, err = io.Copy(io.Discard, conn)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}
