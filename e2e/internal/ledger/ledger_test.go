package ledger

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// history returns four blocks with these writes. Write 3 got no response.
//
//	write 1  x x x x
//	write 2  x . . .
//	write 3  . x x .
//	write 4  . . x x
//	write 5  x x . .
func history() *History {
	h := New(4)
	for _, w := range []Write{{1, 0, 4}, {2, 0, 1}, {3, 1, 2}, {4, 2, 2}, {5, 0, 2}} {
		h.Begin(w)
		if w.Seq != 3 {
			h.Acknowledge()
		}
	}
	return h
}

func TestVolume(t *testing.T) {
	require.NoError(t, history().Check([]Seq{5, 5, 4, 4}))
	require.NoError(t, history().Check([]Seq{5, 3, 4, 4}), "a write without a response may arrive late")
	for name, stamps := range map[string][]Seq{
		"empty":                   {0, 0, 0, 0},
		"last write lost":         {2, 1, 4, 4},
		"last write torn":         {5, 1, 4, 4},
		"earlier write lost":      {5, 5, 1, 1},
		"write in a wrong block":  {5, 5, 4, 3},
		"write of another volume": {5, 5, 4, 9},
		"short":                   {5, 5, 4},
	} {
		require.Error(t, history().Check(stamps), name)
	}
}

func TestSnapshot(t *testing.T) {
	for _, stamps := range [][]Seq{{2, 1, 1, 1}, {2, 3, 1, 1}, {2, 1, 4, 1}, {2, 3, 4, 4}, {5, 5, 4, 4}} {
		require.NoError(t, history().Fork(2).Check(stamps), stamps)
	}
	require.Error(t, history().Fork(2).Check([]Seq{1, 1, 1, 1}), "the snapshot is too old")
	require.Error(t, history().Fork(2).Check([]Seq{5, 5, 1, 1}), "the snapshot is not a prefix")
}

func TestACloneKeepsWhatItHadFirst(t *testing.T) {
	clone := history().Fork(1)
	require.NoError(t, clone.Check([]Seq{2, 1, 4, 4}))
	require.Error(t, clone.Check([]Seq{1, 1, 4, 4}), "the clone lost write 2")
	clone.Begin(Write{6, 3, 1})
	clone.Acknowledge()
	require.NoError(t, clone.Check([]Seq{2, 1, 4, 6}))
	require.Error(t, clone.Check([]Seq{5, 5, 4, 6}), "the clone got a later write of its source")
}
