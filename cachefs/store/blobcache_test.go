package store_test

import (
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// coldStore returns a volume with one file of the given number of chunks, the write of each chunk,
// and a replica that was just opened, so that its caches are empty.
func coldStore(t *testing.T, chunks int) (*volume, *replica, []record.BlockOp) {
	v, r := newVolumeWith(t, rand.New(rand.NewPCG(1, 1)), nil)
	v.create()
	var written []record.BlockOp
	for i := range chunks {
		v.write(v.inos[0], i*record.ChunkSize, record.ChunkSize)
		written = append(written, v.log.at(v.log.end()).Ops[0])
	}
	v.applyAll()
	r.checkpoint()
	v.fs.Close()
	require.NoError(t, r.store.Close())
	r.open(v, v.log.end())
	v.own(r, nil, false)
	t.Cleanup(func() {
		v.fs.Close()
		require.NoError(t, r.store.Close())
	})
	return v, r, written
}

// duringTableRead runs other while the first read of a table or the seal file that wait causes is blocked, and reports
// whether other finished in that time.
func duringTableRead(r *replica, wait, other func()) (overlapped bool) {
	var started atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer r.fs.Watch(nil)
	r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind != faultfs.Read || !strings.HasSuffix(op.Path, ".sst") && op.Base() != store.SealFileName || started.Swap(true) {
			return nil
		}
		done := make(chan struct{})
		running.Go(func() { defer close(done); other() })
		select {
		case <-done:
			overlapped = true
		case <-time.After(20 * time.Second):
		}
		return nil
	}})
	wait()
	return overlapped
}

// TestSealLookupDoesNotBlockOtherReads locates a cached block while the seals of other blocks are
// being read from the disk.
func TestSealLookupDoesNotBlockOtherReads(t *testing.T) {
	const middle = record.ChunkBlocks / 2
	locate := func(t *testing.T, r *replica, o record.BlockOp, first, count uint32) {
		e, err := r.store.Locate(o.Blob, first, count)
		require.NoError(t, err)
		require.Equal(t, o.Seals[first:first+count], e.Seals)
	}
	for name, load := range map[string]func(*testing.T, *volume, *replica, record.BlockOp){
		"one block":      func(t *testing.T, _ *volume, r *replica, o record.BlockOp) { locate(t, r, o, middle, 1) },
		"several groups": func(t *testing.T, _ *volume, r *replica, o record.BlockOp) { locate(t, r, o, middle-3, 30) },
		"a whole chunk": func(t *testing.T, _ *volume, r *replica, o record.BlockOp) {
			locate(t, r, o, 0, record.ChunkBlocks)
		},
		"an overwrite": func(_ *testing.T, v *volume, _ *replica, _ record.BlockOp) { v.applyAll() },
	} {
		t.Run(name, func(t *testing.T) {
			v, r, written := coldStore(t, 3)
			v.write(v.inos[0], 2*record.ChunkSize+middle*record.BlockSize, record.BlockSize)
			locate(t, r, written[0], 0, 1)
			require.True(t, r.store.SealsInMemory(written[0].Blob, 0, 1))
			require.False(t, r.store.SealsInMemory(written[0].Blob, 0, middle))
			require.True(t, duringTableRead(r, func() { load(t, v, r, written[2]) },
				func() { _, _ = r.store.Locate(written[0].Blob, 0, 1) }))
		})
	}
}

// TestOverwriteOvertakesASealLookup overwrites a block whose old seal a lookup has already read, while
// that lookup waits for further seals. The old seal must not return to the cache.
func TestOverwriteOvertakesASealLookup(t *testing.T) {
	v, r, written := coldStore(t, 3)
	blob := written[2].Blob
	v.write(v.inos[0], 2*record.ChunkSize, record.BlockSize)
	want := v.log.at(v.log.end()).Ops[0].Seals
	_, err := r.store.Locate(blob, 8, 1) // Pebble now has the first seals of the blob in its cache
	require.NoError(t, err)

	require.True(t, duringTableRead(r, func() { _, err = r.store.Locate(blob, 0, record.ChunkBlocks) }, v.applyAll))
	require.NoError(t, err)
	e, err := r.store.Locate(blob, 0, 1)
	require.NoError(t, err)
	require.Equal(t, want, e.Seals)
	v.check()
}
