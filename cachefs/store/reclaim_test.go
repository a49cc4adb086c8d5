package store_test

import (
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/longtest"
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
	require.True(t, a.store.Reclaimer.Surplus())

	arena, err := a.fs.Open("r/arena")
	require.NoError(t, err)
	defer arena.Close()
	afterGiveBack := func() []byte {
		for a.store.Reclaimer.Surplus() {
			_, err := a.store.Reclaimer.GiveBack()
			require.NoError(t, err)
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

// giveBack releases the whole surplus, and returns the number of slots or blobs in each piece.
func (r *replica) giveBack() (pieces []int) {
	for r.store.Reclaimer.Surplus() {
		released, err := r.store.Reclaimer.GiveBack()
		require.NoError(r.t, err)
		pieces = append(pieces, released.Done)
	}
	return pieces
}

// writeChunks writes n bytes to each of the given number of chunks of a new file.
func (v *volume) writeChunks(chunks, n int) meta.Ino {
	v.create()
	file, data := v.inos[len(v.inos)-1], make([]byte, n)
	for chunk := range uint64(chunks) {
		_, err := v.fs.Write(v.caller(), file, chunk*record.ChunkSize, data, false)
		require.NoError(v.t, err)
	}
	v.applyAll()
	return file
}

// TestFreedSlotsAreReleased follows the slots of a deleted file: adjacent ones are released together,
// and the warm ones once nothing reuses them.
func TestFreedSlotsAreReleased(t *testing.T) {
	v, a := newSealed(t, rand.New(rand.NewPCG(8, 8)))
	defer v.fs.Close()
	v.unlink(v.writeChunks(104, record.BlockSize))
	v.applyAll()
	require.EqualValues(t, 104*record.BlockSize, a.store.Reclaimer.Pending())
	require.Empty(t, a.giveBack())
	a.checkpoint()
	require.Zero(t, a.store.Reclaimer.Pending())
	require.Equal(t, []int{32, 8}, a.giveBack())
	require.EqualValues(t, 64*record.BlockSize, a.store.Reclaimer.Unreleased())

	a.store.Reclaimer.ExpireWarm()
	v.writeChunks(1, record.ChunkSize)
	a.store.Reclaimer.ExpireWarm()
	require.Empty(t, a.giveBack(), "a warm slot was reused")
	a.store.Reclaimer.ExpireWarm()
	require.Equal(t, []int{32, 31}, a.giveBack())
	require.False(t, a.store.Reclaimer.Freed())
}

// TestGrowthIsPaidFor checks that a store with a large surplus cannot grow without releasing as much.
func TestGrowthIsPaidFor(t *testing.T) {
	longtest.Skip(t)
	v, a := newSealed(t, rand.New(rand.NewPCG(8, 8)))
	defer v.fs.Close()
	v.unlink(v.writeChunks(140, record.ChunkSize))
	v.applyAll()
	a.checkpoint()
	v.writeChunks(4, record.ChunkSize)
	require.False(t, a.store.Reclaimer.Overdrawn(), "whole chunks reuse warm slots")
	v.writeChunks(4, record.ChunkSize/2)
	require.True(t, a.store.Reclaimer.Overdrawn())
	_, err := a.store.Reclaimer.GiveBack()
	require.NoError(t, err)
	v.writeChunks(80, record.ChunkSize/2)
	require.False(t, a.store.Reclaimer.Overdrawn(), "the surplus is small now")
}
