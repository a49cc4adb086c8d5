package s3

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
)

// TestSlowIsNotStalled checks that a connection stays open while data moves in either direction,
// however slowly.
func TestSlowIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer func() { _, _ = near.Close(), far.Close() }()
		c := &idleTimeoutConn{Conn: near, stall: 30 * time.Second}
		one := make([]byte, 1)
		reply := make(chan error)
		go func() {
			_, err := c.Read(one)
			reply <- err
		}()
		for range 20 { // a long PUT, while a read waits for the response
			time.Sleep(20 * time.Second)
			go func() { _, _ = far.Read(make([]byte, 1)) }()
			_, err := c.Write(one)
			require.NoError(t, err)
		}
		_, err := far.Write(one)
		require.NoError(t, err)
		require.NoError(t, <-reply)
		for range 20 { // a long GET
			go func() {
				time.Sleep(20 * time.Second)
				_, _ = far.Write(make([]byte, 1))
			}()
			_, err := c.Read(one)
			require.NoError(t, err)
		}
		start := time.Now()
		_, err = c.Read(one)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, 30*time.Second, time.Since(start))
	})
}

func TestStalled(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer server.Close()
	end, err := New(Config{URL: server.URL + "/volumes", AccessKey: "a", SecretKey: "b", Stall: 100 * time.Millisecond})
	require.NoError(t, err)
	_, err = end.Put(t.Context(), "key", bucket.Bytes(make([]byte, 1<<20)), bucket.Condition{})
	require.ErrorIs(t, err, bucket.ErrUnavailable)
	require.ErrorContains(t, err, "no data received for 100ms")
}
