package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProgressEstimate(t *testing.T) {
	const mib = 1 << 20
	// Each second, 10 MiB of content and 30 records of 1 MiB arrive, and the leader commits more.
	estimate := func(leaderRate uint64) Progress {
		var m progressMeter
		for second := range uint64(20) {
			n := int64(second)
			m.add(progressSample{at: time.Unix(n, 0), filled: n * 10 * mib, absent: (390 - n*10) * mib,
				logBytes: n * 30 * mib, committed: second * 30, leaderAt: 780 + second*leaderRate})
		}
		p, ok := m.estimate()
		require.True(t, ok)
		return p
	}
	require.Equal(t, Progress{Remaining: 600 * mib, Rate: 40 * mib, ETA: 21 * time.Second}, estimate(10))
	require.Zero(t, estimate(50).ETA, "the backlog grows")
}
