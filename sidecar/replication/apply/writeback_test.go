package apply

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWritebackStartsInSmallPieces(t *testing.T) {
	var w writeback
	starts := 0
	for range 32 << 20 / 4096 {
		if w.applied(4096) {
			starts++
		}
	}
	require.Equal(t, 32<<20/writebackBytes, starts)
	require.False(t, w.applied(0), "an idle replica starts no writeback")
}
