package cachefs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheReaperPausesInLongRunsOnly(t *testing.T) {
	var run reapRun
	now := time.Unix(1, 0)
	for range longReapRun {
		require.False(t, run.next(now))
	}
	require.True(t, run.next(now.Add(reapPause)), "the reaper's own pause does not end the run")
	require.False(t, run.next(now.Add(time.Second)))
}

func TestTheReaperDoesNotPauseOnAFullVolume(t *testing.T) {
	require.True(t, Statfs{Size: 100, Avail: 90, Inodes: 100, Files: 10}.halfFree())
	require.False(t, Statfs{Size: 100, Avail: 10, Inodes: 100, Files: 10}.halfFree())
	require.False(t, Statfs{Size: 100, Avail: 90, Inodes: 100, Files: 90}.halfFree())
}
