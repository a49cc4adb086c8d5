package probe

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func TestLinkFaults(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	working, ended := listen(t), make(chan error)
	go func() { ended <- echo(ctx, working) }()
	link := measureLink(ctx, working.Addr().String(), time.Minute)
	require.Empty(t, link.Fault, link.Error)
	require.Positive(t, link.RoundTrip.Median)
	require.Positive(t, link.MTU)
	cancel()
	require.ErrorIs(t, <-ended, net.ErrClosed)
	require.Equal(t, Unreachable, measureLink(t.Context(), working.Addr().String(), time.Second).Fault)

	narrow := listen(t)
	go func() {
		c, err := narrow.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		for buffer := make([]byte, largeBytes); ; {
			if n, err := c.Read(buffer); err != nil || n > 1 {
				_, _ = io.Copy(io.Discard, c)
				return
			}
			_, _ = c.Write(buffer[:1])
		}
	}()
	require.Equal(t, LargePackets, measureLink(t.Context(), narrow.Addr().String(), 3*time.Second).Fault)
}

func TestAChangedByteIsDetected(t *testing.T) {
	dir := t.TempDir()
	written, err := writeContent(dir)
	require.NoError(t, err)
	read, err := verifyContent(dir)
	require.NoError(t, err)
	require.Equal(t, written, read)

	data, err := os.ReadFile(filepath.Join(dir, "content"))
	require.NoError(t, err)
	data[len(data)-1]++
	require.NoError(t, os.WriteFile(filepath.Join(dir, "content"), data, 0o600))
	read, err = verifyContent(dir)
	require.NoError(t, err)
	require.NotEqual(t, written, read)
}
