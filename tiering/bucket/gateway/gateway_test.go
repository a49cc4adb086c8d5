package gateway

import (
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The port is taken from New on, and free for a program that names it.
func TestPortIsKept(t *testing.T) {
	g, err := New(Config{Dir: t.TempDir(), Bucket: "volumes"})
	require.NoError(t, err)
	defer g.reserved.Close()
	address, err := net.ResolveTCPAddr("tcp", g.address)
	require.NoError(t, err)
	_, err = net.DialTCP("tcp", address, address)
	require.ErrorIs(t, err, syscall.EADDRINUSE)
	l, err := net.ListenTCP("tcp", address)
	require.NoError(t, err)
	require.NoError(t, l.Close())
}
