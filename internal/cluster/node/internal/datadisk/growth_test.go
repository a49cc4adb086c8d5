package datadisk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGrowthCoversTheLastDay(t *testing.T) {
	var g growth
	began, perDay := time.Now(), map[int]int64{}
	for minute := range 3 * 24 * 60 {
		perDay[minute] = g.observe(began.Add(time.Duration(minute)*time.Minute), int64(min(minute, 24*60)))
	}
	require.Equal(t, []int64{0, 1440, 720, 0}, []int64{perDay[5], perDay[60], perDay[36*60], perDay[49*60]})
	require.LessOrEqual(t, len(g), 145)
}
