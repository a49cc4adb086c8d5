package keeper

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConnectionsGoToTheirTenant(t *testing.T) {
	ours, theirs, err := socketPair()
	require.NoError(t, err)
	defer ours.Close()
	defer theirs.Close()
	process, err := net.FileConn(theirs)
	require.NoError(t, err)
	defer process.Close()
	k := &keeper{tenants: map[string]*tenant{"shop": {}, "down": {}}}
	k.tenants["shop"].peers.Store(ours)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	for want, sent := range map[string][]byte{"handed_over": hello("shop"), "unknown_tenant": hello("other"),
		"echoed": hello("echo.remora.dev"), "process_away": hello("down"), "no_hello": []byte("GET / HTTP/1.0\r\n\r\n")} {
		peer, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		conn, err := l.Accept()
		require.NoError(t, err)
		go func() {
			defer peer.Close()
			for part := range slices.Chunk(sent, 3) {
				_, _ = peer.Write(part) // the keeper may close an invalid connection early
			}
		}()
		require.Equal(t, want, k.handOver(conn.(*net.TCPConn)))
		require.NoError(t, conn.Close())
		if want == "handed_over" {
			conn, err := handedOver{process.(*net.UnixConn)}.Accept()
			require.NoError(t, err)
			got, err := io.ReadAll(conn)
			require.NoError(t, errors.Join(err, conn.Close()))
			require.Equal(t, sent, got, "the keeper consumed none of the peer's bytes")
		}
	}
}

func hello(name string) []byte {
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() { _ = tls.Client(theirs, &tls.Config{ServerName: name}).Handshake() }()
	record := make([]byte, maxRecord)
	n, _ := ours.Read(record)
	return record[:n]
}

func FuzzServerName(f *testing.F) {
	f.Add(hello("shop"))
	f.Fuzz(func(t *testing.T, record []byte) { require.LessOrEqual(t, len(serverName(record)), len(record)) })
}

// TestConfine checks that Confine either restricts file access or returns an error.
func TestConfine(t *testing.T) {
	root := os.Getenv("CONFINED_BELOW")
	if root == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^TestConfine$")
		cmd.Env = append(os.Environ(), "CONFINED_BELOW="+t.TempDir())
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	own := filepath.Join(root, "shop")
	require.NoError(t, os.Mkdir(own, 0o700))
	confined := Confine(own) == nil
	require.NoError(t, os.MkdirAll(filepath.Join(own, "a", "b"), 0o700))
	require.NoError(t, os.Rename(filepath.Join(own, "a", "b"), filepath.Join(own, "b")))
	_, err := os.ReadDir(root)
	require.Equal(t, confined, errors.Is(err, os.ErrPermission))
}
