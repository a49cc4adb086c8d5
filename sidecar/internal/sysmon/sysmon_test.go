package sysmon

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestDamperHoldsOnlyWhileBusy counts the intervals in which a Damper holds its P, at several rates
// of events.
func TestDamperHoldsOnlyWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sleeps atomic.Int64
		d := NewDamper()
		d.sleep = func() { sleeps.Add(1); time.Sleep(interval) }
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { d.Run(ctx) })
		const intervals = 100 * window
		held := func(gap time.Duration) float64 {
			sleeps.Store(0)
			for range intervals * interval / gap {
				time.Sleep(gap)
				d.Busy()
			}
			return float64(sleeps.Load()) / intervals
		}

		require.Zero(t, held(2*interval), "rare events cost less without the Damper")
		require.Greater(t, held(interval/10), 0.95)
		sleeps.Store(0)
		time.Sleep(time.Hour)
		require.LessOrEqual(t, sleeps.Load(), int64(2*window), "an idle process must not keep waking")
		require.Greater(t, held(interval/2), 0.95, "the Damper must start again")

		stopping := time.Now()
		cancel()
		running.Wait()
		require.LessOrEqual(t, time.Since(stopping), interval)
	})
}
