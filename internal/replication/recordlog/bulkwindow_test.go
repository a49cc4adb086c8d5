package recordlog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

// settledWindow returns how many writes of 1 MiB precede each small commit, once the window has adapted.
func settledWindow(latency time.Duration, mibPerSecond int64) (writes int64) {
	var w bulkWindow
	var now int64
	for seq := record.Seq(1); seq < 200; seq++ {
		for writes = 0; seq > 100 && writes < 16 && !w.full(now); { // the stream begins halfway
			writes++
			w.writes, w.bytes = append(w.writes, largeWrite{seq, 1 << 20}), w.bytes+1<<20
		}
		w.smallChanges = true
		w.awaited(seq, writes<<20, now)
		now += int64(latency) + writes*int64(time.Second)/mibPerSecond
		w.accepted(seq, now)
	}
	return writes
}

func TestBulkWindowFollowsBandwidthAndLatency(t *testing.T) {
	require.EqualValues(t, 1, settledWindow(8*time.Millisecond, 50))
	require.InDelta(t, 5, settledWindow(8*time.Millisecond, 500), 1)
	require.InDelta(t, 11, settledWindow(20*time.Millisecond, 500), 1)
	require.EqualValues(t, 16, settledWindow(200*time.Microsecond, 3000))
}

func TestBulkWindowAppliesOnlyBesideSmallCommits(t *testing.T) {
	var w bulkWindow
	w.appendedLarge(largeWrite{1, 8 << 20}, 8<<20, 1)
	w.awaited(1, 8<<20, 1)
	require.False(t, w.full(2), "a stream may wait for its own writes")
	w.smallChanges = true
	w.awaited(2, 8<<20, 2)
	require.True(t, w.full(3))
	require.False(t, w.full(3+contentionTime))
	w.accepted(1, 4)
	require.False(t, w.full(4), "only small writes are in flight")
}
