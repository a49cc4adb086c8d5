package gateway

import (
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPortIsReserved checks that after New, the port is unavailable to outgoing connections but a
// server can still listen on it.
func TestPortIsReserved(t *testing.T) {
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

func TestOnlyTheBucketIsPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	dir := t.TempDir() + "/dev"
	g, err := New(Config{Dir: dir + "/bucket", Bucket: "volumes"})
	require.NoError(t, err)
	defer g.reserved.Close()
	for path, mode := range map[string]os.FileMode{dir: 0o755, dir + "/bucket": 0o700} {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm(), path)
	}
}

// TestSecondGatewaySharesOwnServer covers a command that uses the bucket while `make dev` runs.
func TestSecondGatewaySharesOwnServer(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Bucket: "volumes", PreferOwn: true}
	first, err := New(cfg)
	require.NoError(t, err)
	require.NoError(t, first.ServeOwn())
	defer first.Close()
	for range 2 { // closing a second gateway must leave the server running
		second, err := New(cfg)
		require.NoError(t, err)
		require.NoError(t, second.ServeOwn())
		require.Equal(t, first.URL, second.URL)
		second.Close()
	}
}
