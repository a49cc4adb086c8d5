package trend

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLevel(t *testing.T) {
	for name, c := range map[string]struct {
		at    func(minute int) int
		grows bool
	}{
		"constant":              {func(int) int { return 50 }, false},
		"warm-up":               {func(m int) int { return 10 * min(m, 20) }, false},
		"sawtooth":              {func(m int) int { return 100 + 40*(m%5) }, false},
		"spike at the end":      {func(m int) int { return 100 + 1000*(m/58) }, false},
		"growth within noise":   {func(m int) int { return m / 10 }, false},
		"leak":                  {func(m int) int { return 100 + m }, true},
		"leak below sawtooth":   {func(m int) int { return 100 + 40*(m%5) + 2*m }, true},
		"leak that starts late": {func(m int) int { return 100 + 3*max(0, m-40) }, true},
	} {
		var s Series
		for minute := range 60 {
			s = append(s, float64(c.at(minute)))
		}
		err := s.Level(3)
		require.Equal(t, c.grows, err != nil, "%s: %v", name, err)
	}
	require.Error(t, Series{1, 1}.Level(3))
}

func TestChanges(t *testing.T) {
	require.Equal(t, 2, Series{1, 1, 2, 2, 1}.Changes())
	require.Zero(t, Series{}.Changes())
}
