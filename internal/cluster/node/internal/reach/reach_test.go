package reach

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnreachable(t *testing.T) {
	keepers := map[string]string{}
	for node, serve := range map[string]func(net.Conn){
		"current":  func(c net.Conn) { _, _ = io.CopyN(c, c, 10_000) },
		"older":    func(c net.Conn) { _, _ = io.CopyN(io.Discard, c, 10_000) },
		"silent":   func(net.Conn) { <-t.Context().Done() },
		"stalling": func(c net.Conn) { _, _ = io.CopyN(c, c, 1000); <-t.Context().Done() },
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Close() })
		keepers[node] = l.Addr().String()
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				serve(c)
				_ = c.Close()
			}
		}()
	}
	require.Equal(t, []string{"silent", "stalling"}, Unreachable(t.Context(), keepers))
}
