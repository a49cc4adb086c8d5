package apply

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWritebackStartsEarlyOnlyWhereCheckpointsHurt(t *testing.T) {
	var w writeback
	sealFile := false
	// cycle applies 32 MiB, takes a checkpoint, and returns how often writeback started.
	cycle := func(checkpoint time.Duration) (starts int) {
		for range 32 << 20 / 4096 {
			if w.applied(4096, sealFile) {
				starts++
			}
		}
		w.checkpointed(checkpoint)
		return starts
	}
	require.Zero(t, cycle(100*time.Millisecond))
	require.Zero(t, cycle(3*time.Second))
	for range writebackCheckpoints {
		require.Equal(t, 256, cycle(100*time.Millisecond))
	}
	require.Zero(t, cycle(100*time.Millisecond))
	w.placed()
	require.Equal(t, placedPieces, cycle(100*time.Millisecond))
	require.Zero(t, cycle(100*time.Millisecond))
	sealFile = true
	require.Equal(t, 256, cycle(100*time.Millisecond))
}
