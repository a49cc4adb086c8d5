package heap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPercent(t *testing.T) {
	for _, row := range []struct {
		live uint64
		want int
	}{{0, 400}, {1 << 20, 400}, {4 << 20, 400}, {8 << 20, 200}, {32 << 20, 50}, {1 << 30, 50}} {
		require.Equal(t, row.want, percent(row.live), "%d bytes", row.live)
	}
}

var sink []byte

// collections allocates the given amount of garbage and returns the number of GC cycles that this
// caused.
func collections(bytes int) uint32 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for n := 0; n < bytes; n += 32 << 10 {
		sink = make([]byte, 32<<10)
	}
	runtime.ReadMemStats(&after)
	return after.NumGC - before.NumGC
}

func percentNow() int {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

// TestTune checks that a busy process collects less often, and that an idle process returns to
// IdlePercent.
func TestTune(t *testing.T) {
	before := debug.SetGCPercent(IdlePercent)
	defer debug.SetGCPercent(before)
	often := collections(512 << 20)
	stop := Tune()
	defer stop()
	require.Eventually(t, func() bool { // the percentage rises after a few collections in quick succession
		collections(64 << 20)
		return percentNow() > IdlePercent
	}, time.Minute, time.Millisecond)
	seldom := collections(512 << 20)
	require.Less(t, seldom, often/2, "GC cycles for 512 MiB of garbage; %d with the idle setting", often)
	require.Eventually(t, func() bool { return percentNow() == IdlePercent }, time.Minute, 50*time.Millisecond, "the idle setting is not restored")
	stop()
	require.Equal(t, IdlePercent, percentNow())
}
