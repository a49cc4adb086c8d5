package cold_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/tiering/bucket"
)

const streamedSize = 6 * record.ChunkSize

// atItsLimit fills a started volume up to its limit, and returns a file that is entirely cold.
func atItsLimit(v *volume) meta.Ino {
	ino := v.create(streamedSize)
	v.create(14 << 20)
	v.snapshot()
	v.limit.Store(16 << 20)
	v.round()
	require.EqualValues(v.t, streamedSize, v.tier.Status().Evicted)
	return ino
}

// startScan reads enough of a file's first chunk to start read-ahead.
func (v *volume) startScan(ino meta.Ino) {
	require.NoError(v.t, v.read(ino, 0, 128<<10))
	require.NoError(v.t, v.read(ino, 128<<10, 128<<10))
}

// streaming returns a volume whose bucket refuses requests, and a file whose second chunk is only in
// memory.
func streaming(t *testing.T, sealed bool) (*volume, meta.Ino) {
	v := newWorld(t, 1).newVolume("source", sealed).start()
	ino := atItsLimit(v)
	v.startScan(ino)
	v.tier.ReadAhead(t.Context())
	require.Positive(t, v.tier.Streamed())
	v.intercept(func(context.Context) error { return bucket.ErrDenied })
	return v, ino
}

func TestStreamedChunkIsNotWrittenToDisk(t *testing.T) {
	for _, sealed := range []bool{true, false} {
		v, ino := streaming(t, sealed)
		before := v.tier.Status()
		require.NoError(t, v.read(ino, record.ChunkSize, record.ChunkSize))
		require.NoError(t, v.read(ino, record.ChunkSize+block+1, 3*block))
		require.Equal(t, before, v.tier.Status())
	}
}

func TestWritesToAStreamedChunk(t *testing.T) {
	for name, size := range map[string]int{"whole block": block, "part of a block": 100} {
		t.Run(name, func(t *testing.T) {
			v, ino := streaming(t, true)
			require.NoError(t, v.write(ino, record.ChunkSize+block, v.bytes(size)))
			require.NoError(t, v.read(ino, record.ChunkSize, record.ChunkSize))
			v.settle()
			v.tier.SpillAll(t.Context())
			require.NoError(t, v.read(ino, record.ChunkSize, record.ChunkSize))
		})
	}
}

// TestStreamedChunkIsNeverStale overwrites and evicts a block while its old contents are in memory.
func TestStreamedChunkIsNeverStale(t *testing.T) {
	v, ino := streaming(t, true)
	v.intercept(nil)
	require.NoError(t, v.write(ino, record.ChunkSize+block, v.bytes(block)))
	v.snapshot()
	v.limit.Store(block)
	v.round()
	require.Zero(t, v.tier.Status().Resident)
	require.Positive(t, v.tier.Streamed())
	require.NoError(t, v.read(ino, record.ChunkSize, record.ChunkSize))
}

func TestAbandonedScanFreesItsMemory(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v := newWorld(t, 1).newVolume("source", true)
		v.runs = true
		ino := atItsLimit(v.start())
		v.startScan(ino)
		v.pass(time.Millisecond)
		require.Positive(t, v.tier.Streamed())
		v.pass(5 * time.Second)
		require.Zero(t, v.tier.Streamed())
	})
}

// TestScansBesideWrites runs read-ahead, drop-behind and eviction in the background.
func TestScansBesideWrites(t *testing.T) {
	v := newWorld(t, 1).newVolume("source", true)
	v.runs = true
	v.start()
	ino := v.create(24 << 20)
	v.snapshot()
	v.limit.Store(8 << 20)
	v.round()
	for range 2 {
		for at := 0; at < len(v.files[ino]); at += 128 << 10 {
			require.NoError(t, v.read(ino, at, 128<<10))
			if ahead := at + v.rng.IntN(3<<20); v.rng.IntN(24) == 0 {
				require.NoError(t, v.write(ino, ahead, v.bytes(1+v.rng.IntN(3*block))))
			}
		}
	}
}
