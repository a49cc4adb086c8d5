package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestADiskThatStalledStaysSlowForAWhile(t *testing.T) {
	var s syncSpeed
	now := int64(time.Hour)
	slowAfter := func(idle, sync time.Duration) bool {
		now += int64(idle + sync)
		s.observe(now-int64(sync), now)
		return s.slow.Load()
	}
	require.False(t, slowAfter(0, time.Millisecond))
	require.True(t, slowAfter(0, 10*time.Millisecond))
	require.False(t, slowAfter(0, time.Millisecond))
	require.True(t, slowAfter(0, 300*time.Millisecond))
	require.True(t, slowAfter(10*time.Second, time.Millisecond))
	require.False(t, slowAfter(30*time.Second, time.Millisecond))
}
