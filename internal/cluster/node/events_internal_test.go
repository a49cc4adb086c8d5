package node

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnePodCausesFewEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newEventRecorder(&Config{}, newMetrics(&podTable{}, &spaceMonitor{}))
		noisy, other := podID{"shop", "noisy", "1"}, podID{"shop", "other", "2"}
		for n := range 200 * 630 { // 200 reports a second, for ten and a half minutes
			r.podEvent(noisy, true, "RestoreFailed", strconv.Itoa(n))
			time.Sleep(time.Second / 200)
		}
		require.Len(t, r.queue, eventBurst+10)

		for range 1000 {
			r.podEvent(noisy, true, "VolumeAborted", "another reason")
		}
		r.podEvent(noisy, true, "VolumeAborted", "duplicates use up nothing")
		r.podEvent(other, true, "RestoreFailed", "another pod")
		require.Len(t, r.queue, eventBurst+10+3)
	})
}
