package pace

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestABucketKeepsItsRate(t *testing.T) {
	for _, size := range []int64{1, 300, 5000} { // the last one exceeds the burst
		synctest.Test(t, func(t *testing.T) {
			b, start := NewBucket(time.Second), time.Now()
			b.SetRate(1000)
			var callers sync.WaitGroup
			for range 4 {
				callers.Go(func() {
					for range 15000 / size {
						b.Wait(nil, size)
					}
				})
			}
			callers.Wait()
			require.InDelta(t, 59, time.Since(start).Seconds(), 0.1, "60,000 units, of which 1,000 are the burst")
		})
	}
}

func TestANewRateAppliesToWaiters(t *testing.T) {
	for rate, want := range map[int64]time.Duration{0: 0, 1e6: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			b := NewBucket(time.Second)
			b.SetRate(10)
			var callers sync.WaitGroup
			for range 100 {
				callers.Go(func() { b.Wait(nil, 10000) })
			}
			synctest.Wait()
			start := time.Now()
			b.SetRate(rate)
			callers.Wait()
			require.InDelta(t, want, time.Since(start), float64(10*time.Millisecond))
		})
	}
}

func TestVolumeLimits(t *testing.T) {
	took := func(r Rates, changes bool, prepare func(*Volume)) (d time.Duration) {
		synctest.Test(t, func(*testing.T) {
			v, start := NewVolume(), time.Now()
			v.Set(r)
			prepare(v)
			for range 1100 {
				v.Wait(nil, nil, 8192, changes)
			}
			d = time.Since(start).Round(time.Second)
		})
		return d
	}
	plain := func(*Volume) {}
	require.Equal(t, 10*time.Second, took(Rates{Requests: 100}, false, plain))
	require.Equal(t, 21*time.Second, took(Rates{Requests: 100, Bytes: 50 * 8192}, true, plain), "the lower limit applies")
	require.Equal(t, 11*time.Second, took(Rates{Share: 100 * 8192}, true, plain))
	require.Zero(t, took(Rates{Share: 8192}, false, plain), "reads have no share")
	require.Zero(t, took(Rates{Requests: 100}, true, func(v *Volume) { v.Suspend() }))
	require.Equal(t, 10*time.Second, took(Rates{Requests: 100}, true, func(v *Volume) { v.Suspend()() }))
}

func TestAWaitEndsWhenDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, done, start := NewBucket(time.Second), make(chan struct{}), time.Now()
		b.SetRate(1)
		time.AfterFunc(time.Minute, func() { close(done) })
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() { b.Wait(done, 1e6) })
		}
		callers.Wait()
		require.Equal(t, time.Minute, time.Since(start))
	})
}
