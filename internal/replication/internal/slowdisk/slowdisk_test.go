package slowdisk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// run gives members 1 to 3 one sync per window of the given milliseconds, or none for 0.
func run(d *Detector, windows int, ms ...time.Duration) []Disk {
	for range windows {
		for i, took := range ms {
			if took > 0 {
				d.Synced(uint64(i+1), took*time.Millisecond)
			}
		}
		d.EndWindow([]uint64{1, 2, 3})
	}
	return d.Slow()
}

func TestADiskIsSlowOnlyBesideAFastQuorum(t *testing.T) {
	for _, ms := range [][]time.Duration{{900, 800, 100}, {900, 900, 1}, {90, 1, 1}, {900, 1, 0}} {
		require.Empty(t, run(&Detector{}, 1000, ms...), "%d", ms)
	}
	require.Equal(t, []Disk{{Member: 2, Latency: 300 * time.Millisecond, Others: 5 * time.Millisecond}}, run(&Detector{}, 2, 5, 300, 4))
}

func TestHysteresis(t *testing.T) {
	d := &Detector{}
	require.Empty(t, run(d, 1, 300, 4, 4))
	require.False(t, run(d, 100, 300, 4, 4)[0].Failed)
	require.NotEmpty(t, run(d, 1, 4, 4, 4))
	require.True(t, run(d, 50, 300, 4, 4)[0].Failed)
	require.Empty(t, run(d, 2, 4, 4, 4))

	d.Backlogged(1)
	require.False(t, run(d, 5, 300, 4, 4)[0].Failed)
	d.Backlogged(1)
	require.True(t, run(d, 1, 300, 4, 4)[0].Failed)
	require.Empty(t, run(d, 8), "the result outlives its measurements")
}
