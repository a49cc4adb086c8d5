package roster_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/roster"
)

func TestTheNextValueSucceedsTheOldest(t *testing.T) {
	var r roster.Roster[int]
	first, second, third := r.Add("a", 1), r.Add("a", 2), r.Add("a", 3)
	require.Equal(t, 1, r.Find("a", nil))
	require.Equal(t, 3, r.Find("a", func(n int) bool { return n > 2 }))
	second()
	require.Equal(t, map[string]int{"a": 1}, r.Oldest())
	first()
	require.Equal(t, 3, r.Find("a", nil))
	third()
	require.Zero(t, r.Find("a", nil))
	require.Empty(t, r.Oldest())
}
