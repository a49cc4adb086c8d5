package apply

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
)

// TestGiveBackMeetsItsDeadline releases surpluses of different sizes, one slot at a time.
func TestGiveBackMeetsItsDeadline(t *testing.T) {
	const took = 2 * time.Millisecond
	var g giveBack
	now := time.Unix(0, 0)
	release := func(slots int) time.Duration {
		start := now
		for left := slots - 1; left >= 0; left-- {
			now = now.Add(took)
			now = now.Add(max(g.pauseAfter(store.Released{Done: 1, Left: left}, took, now), 0))
		}
		return now.Sub(start)
	}
	require.InDelta(t, giveBackDeadline, release(2000), float64(2*giveBackPause), "shortened pauses")
	require.Equal(t, 100_000*took+giveBackPause, release(100_000), "no pauses")
	require.Equal(t, 20*(took+giveBackPause), release(20), "full pauses")
}
