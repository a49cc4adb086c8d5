package cold_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/tiering/cold"
)

// TestDropBehind checks that chunks are evicted behind a sequential reader without an eviction
// round, except for chunks that are reread or belong to a file with the keep attribute.
func TestDropBehind(t *testing.T) {
	const size = 6 << 20
	v := newWorld(t, 1).newVolume("source", true).start()
	twice, kept := v.create(size), v.create(size)
	v.create(7 << 20)
	v.snapshot()
	v.limit.Store(8 << 20)
	require.EqualValues(t, 2*size, v.round().Evicted)
	scan := func(ino meta.Ino) (mebibytes int64) { // returns how much stays on disk
		before := v.tier.Status().Resident
		for at := 0; at < size; at += 128 << 10 {
			require.NoError(t, v.read(ino, at, 128<<10))
			v.tier.ReadAhead(t.Context())
		}
		v.tier.SpillAll(t.Context())
		return (v.tier.Status().Resident - before) >> 20
	}
	require.EqualValues(t, 2, scan(twice), "the first chunk and the last")
	require.EqualValues(t, 4, scan(twice))
	require.NoError(t, v.vol.SetXattr(&cachefs.Caller{}, kept, cold.KeepAttribute, nil, 0))
	v.settle()
	require.EqualValues(t, 6, scan(kept))
}

// TestReadAheadOvertakesReader checks that a reader is told to retry if read-ahead fetched a block
// after the reader missed it. A second miss is treated as corruption.
func TestReadAheadOvertakesReader(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	ino := v.create(2 << 20)
	c := v.clone(true)
	require.NoError(t, c.read(ino, 0, block))
	require.NoError(t, c.read(ino, 128<<10, block))
	c.tier.ReadAhead(t.Context())
	for _, want := range []bool{true, false} {
		fetched, err := c.tier.Fetch(t.Context(), ino, 1, 0, 1)
		require.NoError(t, err)
		require.Equal(t, want, fetched)
	}
}

// TestEvictAgain checks that EvictAgain drops only unchanged blocks whose eviction marks are
// durable.
func TestEvictAgain(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true).start()
	ino := v.create(fileSize)
	v.snapshot()
	s := v.group.Store()
	h, err := s.Evictor.Holding(ino, 0)
	require.NoError(t, err)
	again := func() int64 {
		require.NoError(t, v.group.Fetch(t.Context(), ino, 0, 0, record.ChunkBlocks))
		require.NoError(t, v.write(ino, 0, v.bytes(block)))
		v.settle()
		n, err := s.Evictor.EvictAgain(h.Blob)
		require.NoError(t, err)
		return n
	}
	_, err = s.Evictor.Evict(h, h.Blocks)
	require.NoError(t, err)
	require.Zero(t, again())
	v.snapshot()
	v.limit.Store(block)
	v.round()
	require.EqualValues(t, 3*block, again())
	fs := v.fs.Image(v.rng, faultfs.Killed, nil)
	v.stop()
	v.fs = fs
	v.start().readAll()
}
