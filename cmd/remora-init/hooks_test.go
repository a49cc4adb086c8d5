package main

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestReady runs ready against a closed port, a sidecar that is not ready, and a sidecar that is
// ready.
func TestReady(t *testing.T) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	// Binding without listening reserves the port while connections are still refused.
	file := os.NewFile(uintptr(fd), "port")
	defer file.Close()
	require.NoError(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := syscall.Getsockname(fd)
	require.NoError(t, err)
	port := strconv.Itoa(name.(*syscall.SockaddrInet4).Port)
	require.ErrorContains(t, ready(port, time.Millisecond), "refused")

	var asked atomic.Int32
	var state atomic.Value
	state.Store("Recovering")
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" || asked.Add(1) < 4 {
			http.Error(w, "volume data-db-0 is "+state.Load().(string), http.StatusServiceUnavailable)
		}
	}))
	s.Listener.Close()
	done := make(chan error, 1)
	go func() { done <- ready(port, time.Minute) }()
	require.NoError(t, syscall.Listen(fd, 16))
	s.Listener, err = net.FileListener(file)
	require.NoError(t, err)
	s.Start()
	defer s.Close()
	require.NoError(t, <-done)
	require.EqualValues(t, 4, asked.Load())
	require.NoError(t, ready("0"+port, time.Minute), "probe address")
	require.Equal(t, []time.Duration{hookTimeout, probeTimeout}, []time.Duration{readyTimeout(port), readyTimeout("0" + port)})

	socket := filepath.Join(t.TempDir(), "sidecar.sock")
	require.ErrorContains(t, ready("unix:"+socket, time.Millisecond), "no such file")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	there := httptest.NewUnstartedServer(s.Config.Handler)
	there.Listener.Close()
	there.Listener = l
	there.Start()
	defer there.Close()
	before := asked.Load()
	require.NoError(t, ready("unix:"+socket, time.Minute), "pod with hostNetwork")
	require.NoError(t, ready("0unix:"+socket, time.Minute))
	require.EqualValues(t, before+2, asked.Load())

	asked.Store(-1 << 20)
	require.ErrorContains(t, ready(port, 50*time.Millisecond), "volume data-db-0 is Recovering")
	state.Store("Damaged")
	require.ErrorContains(t, ready(port, time.Hour), "volume data-db-0 is Damaged: see the log")
	for _, bad := range []string{"", "0", "65536", "-1", "http"} {
		require.ErrorContains(t, ready(bad, time.Minute), "allowed: 1 to 65535")
	}
}

func TestReadyWhenTheUsualLoopbackAddressIsRedirected(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.2:0")
	require.NoError(t, err)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Listener.Close()
	s.Listener = l
	s.Start()
	defer s.Close()
	require.NoError(t, ready(strconv.Itoa(l.Addr().(*net.TCPAddr).Port), time.Second))
}

func TestTerminating(t *testing.T) {
	var calls atomic.Int32
	mux := http.NewServeMux()
	s := httptest.NewServer(mux)
	defer s.Close()
	port := strconv.Itoa(s.Listener.Addr().(*net.TCPAddr).Port)
	require.ErrorContains(t, terminating(port), "404")

	mux.HandleFunc("POST /terminating", func(http.ResponseWriter, *http.Request) { calls.Add(1) })
	require.NoError(t, terminating(port))
	require.EqualValues(t, 1, calls.Load())
	require.ErrorIs(t, terminating("unix:"+filepath.Join(t.TempDir(), "missing")), syscall.ENOENT)
}
