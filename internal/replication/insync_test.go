package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSyncTracker(t *testing.T) {
	// Each character is half a second. c: caught up, b: behind, ?: no leader, _: the process is paused.
	for history, want := range map[string]bool{
		"cccccc":           true,
		"ccccccbbbbbb":     true,
		"ccccccbbbbbbbbbb": false,
		"ccccccbbbbcbbbbb": true,
		"bbbbbbbb":         false,
		"cccccc?b":         false,
		"cccccc_____":      false,
		"cccccc_____ccb":   false,
		"ccc_____ccccccb":  true,
	} {
		var tracker syncTracker
		now := time.Unix(1e9, 0)
		for _, step := range history {
			if now = now.Add(time.Second / 2); step != '_' {
				tracker.observe(now, step != '?', step == 'c')
			}
		}
		require.Equal(t, want, tracker.recentlyCaughtUp(now), history)
	}
}
