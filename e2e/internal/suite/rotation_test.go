package suite

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTurnsCoverEveryTestOfCI(t *testing.T) {
	all, err := InCI(root)
	require.NoError(t, err)
	covered := core()
	for turn := Turn(1); turn <= Turns; turn++ {
		names, err := turn.Names(root)
		require.NoError(t, err)
		require.Equal(t, core(), names[:len(core())])
		covered = append(covered, names[len(core()):]...)
		t.Log(turn, names)
	}
	require.ElementsMatch(t, all, covered)
}

func TestTurnSyntax(t *testing.T) {
	var turn Turn
	require.NoError(t, turn.Set("2"))
	require.Equal(t, Turn(2), turn)
	for _, invalid := range []string{"", "0", Turn(Turns + 1).String(), "1/8"} {
		require.Error(t, turn.Set(invalid), invalid)
	}
}
