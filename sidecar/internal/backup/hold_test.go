package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
)

// TestHoldExpires checks that writes resume when a hold reaches its limit, and that the expired
// hold cannot be used for a snapshot.
func TestHoldExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		start, resumed := time.Now(), make(chan time.Duration, 1)
		resume := func() { resumed <- time.Since(start) }
		h := newWriteHold(time.Second)
		go h.run(resume)
		require.NoError(t, h.end())
		require.Zero(t, <-resumed)
		require.ErrorIs(t, h.end(), errHoldEnded, "a hold can be used for only one snapshot")

		h = newWriteHold(time.Second)
		go h.run(resume)
		require.Equal(t, time.Second, <-resumed)
		require.ErrorIs(t, h.end(), errHoldEnded)
		h.release()
	})
}
