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
		live, scanned uint64 // MiB
		want          int
	}{
		{0, 0, 400}, {1, 1, 400}, {4, 4, 400}, {8, 1, 200}, {32, 1, 50}, {50, 1, 16}, {64, 1, 15},
		{1000, 1, 15}, {1000, 300, 30}, {1000, 900, 50},
	} {
		require.Equal(t, row.want, percent(row.live<<20, row.scanned<<20), "%+v", row)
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

func TestLargeHeapOfDataGrowsLess(t *testing.T) {
	defer Tune()()
	await := func(reached func(percent int) bool) {
		require.Eventually(t, func() bool {
			runtime.GC()
			return reached(percentNow())
		}, time.Minute, 2*busyInterval)
	}
	sink = make([]byte, 256<<20)
	await(func(percent int) bool { return percent == minPercent })
	sink = nil
	await(func(percent int) bool { return percent >= IdlePercent })
}

func TestIdleProcessRecoversFromASlightlyLowerPercentage(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(IdlePercent - 5))
	sink = nil
	runtime.GC()
	k := &tuner{percent: IdlePercent - 5, idleTimer: time.NewTimer(time.Hour), before: IdlePercent}
	defer k.stop()
	k.collected()
	require.Equal(t, IdlePercent, percentNow())
}
