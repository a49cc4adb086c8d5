package catchup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRebuildYieldsToTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		lag   time.Duration
		share float64
	}{
		"the replica keeps up": {20 * time.Millisecond, 1},
		"the replica lags":     {time.Minute, 0.5},
	} {
		synctest.Test(t, func(t *testing.T) {
			const batches, batchTime = 1000, 10 * time.Millisecond
			began := time.Now()
			y := logYield{positions: func() (applied, committed uint64) {
				return uint64(max(time.Since(began)-c.lag, 0)), uint64(time.Since(began))
			}}
			for range batches {
				y.wait(t.Context())
				time.Sleep(batchTime)
			}
			assert.InDelta(t, c.share, float64(batches*batchTime)/float64(time.Since(began)), 0.01, name)
		})
	}
}
