package holder_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/session/holder/holdertest"
)

// memfd creates a memory file that contains text.
func memfd(t *testing.T, text string) *os.File {
	t.Helper()
	fd, err := unix.MemfdCreate("test", unix.MFD_CLOEXEC)
	require.NoError(t, err)
	f := os.NewFile(uintptr(fd), "test")
	_, err = f.WriteString(text)
	require.NoError(t, err)
	return f
}

// requestFileText returns the content of a client's request file.
func requestFileText(t *testing.T, c *holder.Client) string {
	t.Helper()
	require.NotNil(t, c.Requests)
	b, err := io.ReadAll(io.NewSectionReader(c.Requests, 0, 100))
	require.NoError(t, err)
	return string(b)
}

// TestRequestsAreKept checks that the request file reaches the next sidecar, survives a restart of
// the holder, and is dropped by a remount.
func TestRequestsAreKept(t *testing.T) {
	f := newFixture(t)
	attach := func() *holder.Client {
		c, err := holder.Attach(t.Context(), f.socket, "data")
		require.NoError(t, err)
		return c
	}
	c := attach()
	require.Nil(t, c.Requests)
	require.NoError(t, holdertest.Start(c))
	require.NoError(t, c.KeepRequests(memfd(t, "first")))
	require.NoError(t, c.KeepRequests(memfd(t, "what was read")))
	require.NoError(t, c.Close())
	c = attach()
	require.Equal(t, holder.Ready, c.State)
	require.Equal(t, "what was read", requestFileText(t, c))

	f.stop()
	<-c.Done()
	m, _ := successor(t, f)
	require.NoError(t, c.Offer(t.Context(), f.socket))
	require.NoError(t, c.Close())
	c = attach()
	require.Equal(t, "what was read", requestFileText(t, c))
	require.NoError(t, c.Close())
	require.NoError(t, m.Remount())
	c = attach()
	require.Equal(t, holder.Fresh, c.State)
	require.Nil(t, c.Requests)
	require.NoError(t, c.Close())
}

// TestRequestsOfOldSidecars checks that a sidecar that does not request the request file receives
// exactly one descriptor.
func TestRequestsOfOldSidecars(t *testing.T) {
	f := newFixture(t)
	c, err := holder.Attach(t.Context(), f.socket, "data")
	require.NoError(t, err)
	require.NoError(t, holdertest.Start(c))
	require.NoError(t, c.KeepRequests(memfd(t, "")))
	require.NoError(t, c.Close())

	conn, err := holder.Dial(context.Background(), f.socket)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte(`{"op":"attach","volume":"data"}` + "\n"))
	require.NoError(t, err)
	line, oob := make([]byte, 4096), make([]byte, 100)
	n, oobn, _, _, err := conn.ReadMsgUnix(line, oob)
	require.NoError(t, err)
	require.NotContains(t, string(line[:n]), "requests")
	messages, err := unix.ParseSocketControlMessage(oob[:oobn])
	require.NoError(t, err)
	fds, err := unix.ParseUnixRights(&messages[0])
	require.NoError(t, err)
	require.Len(t, fds, 1)
	require.NoError(t, unix.Close(fds[0]))
}

// TestRequestFileMustBeMemfd checks that the holder rejects a request file that is missing or is on
// a regular file system.
func TestRequestFileMustBeMemfd(t *testing.T) {
	f := newFixture(t)
	c, err := holder.Attach(t.Context(), f.socket, "data")
	require.NoError(t, err)
	defer c.Close()
	other, err := os.Create(t.TempDir() + "/memfd:x")
	require.NoError(t, err)
	defer other.Close()
	var refused *holder.RefusedError
	require.ErrorAs(t, c.KeepRequests(other), &refused)
	require.ErrorContains(t, refused, "not created by memfd_create")
	require.Nil(t, c.Requests)

	conn, err := holder.Dial(t.Context(), f.socket)
	require.NoError(t, err)
	defer conn.Close()
	for _, request := range []string{`{"op":"requests"}`, `{"op":"attach","volume":"none"}`} {
		_, err = conn.Write([]byte(request + "\n"))
		require.NoError(t, err)
	}
	lines := bufio.NewScanner(conn)
	for range 2 {
		require.True(t, lines.Scan(), lines.Err())
		var a struct{ Error string }
		require.NoError(t, json.Unmarshal(lines.Bytes(), &a))
		require.NotEmpty(t, a.Error)
	}
}
