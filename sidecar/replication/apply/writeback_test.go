package apply

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWritebackStartsEarlyOnlyAfterASlowCheckpoint(t *testing.T) {
	var w writeback
	// cycle applies 32 MiB, takes a checkpoint, and returns how often writeback started.
	cycle := func(checkpoint time.Duration) (starts int) {
		for range 32 {
			if w.applied(1 << 20) {
				starts++
			}
		}
		w.checkpointed(checkpoint)
		return starts
	}
	require.Zero(t, cycle(100*time.Millisecond))
	require.Zero(t, cycle(3*time.Second))
	for range writebackCheckpoints {
		require.Equal(t, 16, cycle(100*time.Millisecond))
	}
	require.Zero(t, cycle(100*time.Millisecond))
}
