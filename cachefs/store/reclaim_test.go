package store_test

import (
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// TestGiveBackKeepsTheBlocksOfTheCheckpoint punches a block before and after a checkpoint, and
// rewrites it in between. Releasing the first range must not destroy the block, which the
// checkpoint refers to.
func TestGiveBackKeepsTheBlocksOfTheCheckpoint(t *testing.T) {
	v, a := newSealed(t, rand.New(rand.NewPCG(8, 8)))
	defer v.fs.Close()
	v.create()
	file := v.inos[0]
	v.write(file, 0, 3*record.BlockSize)
	v.punch(file, record.BlockSize, record.BlockSize)
	v.write(file, record.BlockSize, record.BlockSize)
	v.applyAll()
	a.checkpoint()
	require.True(t, a.store.Surplus())

	arena, err := a.fs.Open("r/arena")
	require.NoError(t, err)
	defer arena.Close()
	afterGiveBack := func() []byte {
		for a.store.Surplus() {
			require.NoError(t, a.store.GiveBack())
		}
		block := make([]byte, record.BlockSize)
		_, err := io.ReadFull(io.NewSectionReader(arena, store.BlockOffset(0, 1), record.BlockSize), block)
		require.NoError(t, err)
		return block
	}
	zeros := make([]byte, record.BlockSize)
	v.punch(file, record.BlockSize, record.BlockSize)
	v.applyAll()
	require.NotEqual(t, zeros, afterGiveBack())
	a.checkpoint()
	require.Equal(t, zeros, afterGiveBack())
}
