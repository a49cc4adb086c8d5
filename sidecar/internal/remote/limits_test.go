package remote

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/pace"
)

// limitBandwidth replaces the owner with one that admits the given bytes per second.
func (w *world) limitBandwidth(bytes int64) {
	limiter := pace.NewVolume()
	limiter.Set(pace.Rates{Bytes: bytes})
	w.owner().kill()
	w.limiter = limiter
	w.takeOver()
}

func TestACopyWaitsForTheBandwidthLimit(t *testing.T) {
	withTwoPods(t, func(t *testing.T, a, _ *pod, file meta.Ino) {
		require.NoError(t, a.do(Request{Op: OpWrite, Ino: file, Data: make([]byte, 50)}).Err())
		a.w.limitBandwidth(10)
		to, start := a.create("copy", syscall.S_IFREG), time.Now()
		require.EqualValues(t, 50, a.do(Request{Op: OpCopyRange, Ino: file, ToIno: to, Length: 1 << 40}).Value)
		require.InDelta(t, 4, time.Since(start).Seconds(), 1)
	})
}

func TestSuspendedLimitsOfADisk(t *testing.T) {
	withSharedDisk(t, func(t *testing.T, a, _ *pod) {
		a.w.limitBandwidth(1)
		data := make([]byte, 3)
		accessTime := func(unique uint64) time.Duration {
			start := time.Now()
			assert.NoError(t, a.disk().WriteFor(&cachefs.Caller{Unique: unique}, 0, data))
			_, err := a.disk().ReadFor(&cachefs.Caller{}, 0, data)
			assert.NoError(t, err)
			return time.Since(start)
		}
		require.Greater(t, accessTime(100), 4*time.Second)

		waiting := make(chan error)
		go func() { waiting <- a.disk().WriteFor(&cachefs.Caller{Unique: 102}, 0, data) }()
		time.Sleep(time.Second / 2) // of the bubble's clock
		synctest.Wait()
		start, resume := time.Now(), a.client.Load().SuspendLimits()
		accessTime(104)
		require.NoError(t, <-waiting)
		require.Less(t, time.Since(start), time.Second, "the waiting write is released too")

		resume()
		require.Greater(t, accessTime(106), 4*time.Second)
	})
}
