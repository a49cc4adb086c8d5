package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// OverlappedCommits returns the number of overlapped commits in progress.
func (d *Disk) OverlappedCommits() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.overlap.running
}

// MaxOverlapped is for the external tests.
const MaxOverlapped = maxOverlapped

func TestOverlapPolicy(t *testing.T) {
	const ms = int64(time.Millisecond)
	var p overlapPolicy
	require.False(t, p.requested(0, false), "a single writer")
	require.True(t, p.requested(0, true))
	require.True(t, p.requested(contendedTime-1, false))
	require.False(t, p.requested(contendedTime, false), "the other writers have ended")

	p.placed(0)
	require.False(t, p.requested(placedPause-1, true))
	now := placedPause
	for range 10 * maxSlowFlushes {
		p.committed(now, now+4*ms, now+5*ms)
		p.committed(now, now+4*ms, now+9*ms)
		require.True(t, p.requested(now, true), "only some flushes are slow")
	}
	require.Equal(t, 4*ms/maxOverlapped, p.spacing)
	for range maxSlowFlushes {
		p.committed(now, now+ms, now+5*ms)
	}
	require.False(t, p.requested(now+flushPause, true), "a disk with a volatile cache")
	require.True(t, p.requested(now+flushPause+5*ms, true))

	p.committed(0, int64(time.Minute), int64(time.Minute))
	require.Equal(t, maxSpacing, p.spacing)
}
