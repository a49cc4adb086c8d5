package telemetry_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// TestStalls checks CPU stall detection. A stall is simulated by advancing the recorder's clock
// without advancing timers.
func TestStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lost, readings atomic.Int64
		r, err := telemetry.New(telemetry.Config{Service: "s", WatchStalls: true,
			Now: func() int64 { readings.Add(1); return time.Now().UnixNano() + lost.Load() }})
		require.NoError(t, err)
		v := r.Volume("v", telemetry.Sampling{})
		times := 1
		read := func(stall, disk time.Duration) telemetry.Request {
			io := v.Begin(telemetry.OpRead, 1, 2)
			for range times {
				lost.Add(int64(stall))
				time.Sleep(disk)
				synctest.Wait()
			}
			io.ReadDisk()
			io.End(0)
			return r.Slowest(1, 1)[0]
		}
		const ms = time.Millisecond
		require.Equal(t, "disk", read(0, 100*ms).WaitedFor)
		q := read(30*ms, 70*ms)
		require.Subset(t, q.Attributes, map[string]string{"remora.waited_for": "disk", "remora.cpu.stalled_ms": "30"})
		q = read(70*ms, 30*ms)
		require.Equal(t, "cpu", q.WaitedFor)
		require.Equal(t, "cpu_stall", q.Children[1].Name)
		require.Equal(t, 70*ms, q.Children[1].Duration)
		require.Equal(t, "cpu", read(100*ms, 0).WaitedFor, "a stall is detected even before the timer fires")
		times = 50
		require.Equal(t, "disk", read(10*ms, 5*ms).WaitedFor, "a slow disk on a busy node")
		times = 12
		require.Equal(t, "cpu", read(95*ms, 5*ms).WaitedFor, "a container at its CPU limit")
		times = 100
		require.Equal(t, "disk", read(95*ms, 5*ms).WaitedFor, "a hung disk beside a CPU limit")

		time.Sleep(3 * time.Second)
		before := readings.Load()
		time.Sleep(time.Hour)
		require.Equal(t, before, readings.Load(), "the timer must stop while no request is slow")
	})
}
