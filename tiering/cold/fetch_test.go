package cold_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/tiering/bucket"
)

// coldFiles returns a volume with at least n files whose first block is evicted, and those files.
func coldFiles(t *testing.T, n int) (v *volume, evicted []meta.Ino) {
	v = oversizedVolume(t)
	for range n {
		v.create(4 * block)
	}
	v.snapshot()
	v.limit.Store(block)
	v.round()
	for _, ino := range v.inodes() {
		h, err := v.group.Store().Evictor.Holding(ino, 0)
		require.NoError(t, err)
		if h.Evicted.Has(0) {
			evicted = append(evicted, ino)
		}
	}
	require.GreaterOrEqual(t, len(evicted), n)
	return v, evicted
}

// TestFetchOutlastsRetryBudget checks that a reader waits through an outage that is many times
// longer than the bucket client's retry budget of 5 ms.
func TestFetchOutlastsRetryBudget(t *testing.T) {
	causes := []error{fmt.Errorf("%w: %w", bucket.ErrUnavailable, syscall.ECONNREFUSED), bucket.ErrExpired,
		bucket.ErrSlowDown}
	v, files := coldFiles(t, len(causes))
	for n, cause := range causes {
		until := time.Now().Add(300 * time.Millisecond)
		v.intercept(func(context.Context) error {
			if time.Now().Before(until) {
				return cause
			}
			return nil
		})
		require.NoError(t, v.read(files[n], 0, block), cause)
	}
	require.Zero(t, v.tier.Status().Failures)
}

func TestFetchOutlastsKeyRotation(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v, files := coldFiles(t, 2)
		v.tier.SetTimeout(time.Hour)
		v.tier.SetDeniedTimeout(45 * time.Second)
		rotated := time.Now().Add(30 * time.Second)
		v.intercept(func(context.Context) error {
			if time.Now().Before(rotated) {
				return bucket.ErrDenied
			}
			return nil
		})
		require.NoError(t, v.read(files[0], 0, block))
		v.intercept(func(context.Context) error { return bucket.ErrDenied })
		require.ErrorIs(t, v.read(files[1], 0, block), bucket.ErrDenied)
		require.Less(t, time.Since(rotated), time.Minute)
	})
}

func TestOnlyFileOperationsCountAsMisses(t *testing.T) {
	v, files := coldFiles(t, 2)
	require.NoError(t, v.group.Fetch(t.Context(), files[0], 0, 0, 1))
	require.Zero(t, v.tier.Hits().Total.Missed)
	require.NoError(t, v.read(files[1], 0, block))
	require.EqualValues(t, 1, v.tier.Hits().Total.Missed)
}

func TestFetchReportsCause(t *testing.T) {
	v, files := coldFiles(t, 2)
	v.tier.SetTimeout(time.Hour)
	for _, cause := range []error{bucket.ErrDenied, bucket.ErrNoBucket} {
		v.intercept(func(context.Context) error { return cause })
		require.ErrorIs(t, v.read(files[0], 0, block), cause, "fails without waiting for the timeout")
	}
	var requests atomic.Int32
	v.intercept(func(context.Context) error {
		if requests.Add(1) == 1 {
			return bucket.ErrDenied
		}
		return nil
	})
	require.NoError(t, v.read(files[0], 0, block), "the second request has reloaded credentials")
	for _, key := range v.Keys() {
		if strings.Contains(key, "/pack/") {
			require.NoError(t, v.Delete(t.Context(), key))
		}
	}
	require.ErrorIs(t, v.read(files[1], 0, block), bucket.ErrNotFound)
}

// TestWaitingReadersShareBuffers checks that the number of downloads, each with its buffer, does
// not grow with the number of readers.
func TestWaitingReadersShareBuffers(t *testing.T) {
	const readers, downloads = 64, 24
	v, files := coldFiles(t, readers)
	_, err := v.tier.Verify(t.Context(), false) // loads the indexes
	require.NoError(t, err)
	var waiting atomic.Int32
	back := make(chan struct{})
	v.intercept(func(context.Context) error { waiting.Add(1); <-back; return nil })
	var all sync.WaitGroup
	defer all.Wait()
	defer close(back)
	for _, ino := range files[:readers] {
		all.Go(func() {
			if err := v.read(ino, 0, block); err != nil {
				t.Error(err)
			}
		})
	}
	require.Eventually(t, func() bool { return v.tier.Status().Fetches == readers && waiting.Load() >= downloads },
		time.Minute, time.Millisecond)
	require.Never(t, func() bool { return waiting.Load() > downloads }, 50*time.Millisecond, time.Millisecond)
}
