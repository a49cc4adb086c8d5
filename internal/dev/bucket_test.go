package dev

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestBucket checks that an unusable bucket is rejected, and that an unresponsive bucket is polled
// without blocking startup.
func TestBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wrong, silent := errors.New("there is no such bucket"), errors.New("connection refused")
		start := time.Now()
		var respond func(ctx context.Context) (bool, error)
		var log bytes.Buffer
		cfg := Config{Log: slog.New(slog.NewTextHandler(&log, nil)), Bucket: &Bucket{URL: "http://host/volumes",
			Check: func(ctx context.Context) (bool, error) { return respond(ctx) }}}

		respond = func(context.Context) (bool, error) { return false, wrong }
		_, err := cfg.checkBucket(t.Context())
		require.EqualError(t, err, "--bucket http://host/volumes: there is no such bucket")

		respond = func(ctx context.Context) (bool, error) { <-ctx.Done(); return true, ctx.Err() }
		later, err := cfg.checkBucket(t.Context())
		require.NoError(t, err)
		require.True(t, later)
		require.Equal(t, 2*time.Second, time.Since(start), "the startup check must time out after 2s")

		start = time.Now()
		respond = func(context.Context) (bool, error) {
			if time.Since(start) < time.Minute {
				return true, silent
			}
			return false, nil
		}
		s := &supervisor{cfg: cfg}
		s.awaitBucket(t.Context())
		require.Equal(t, time.Minute, time.Since(start))
		require.Equal(t, 1, bytes.Count(log.Bytes(), []byte("bucket is not responding; volumes continue without it")))
		require.Contains(t, log.String(), "bucket is reachable")

		respond = func(context.Context) (bool, error) { return false, wrong }
		s.awaitBucket(t.Context())
		require.Contains(t, log.String(), "bucket is unusable; volumes continue without it")

		none := Config{}
		later, err = none.checkBucket(t.Context())
		require.NoError(t, err)
		require.False(t, later)
	})
}
