package store_test

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk/faultfs"
)

// TestSealLookupDoesNotBlockOtherReads locates a cached block while the seals of another block are
// being read from the disk.
func TestSealLookupDoesNotBlockOtherReads(t *testing.T) {
	v, r := newVolumeWith(t, rand.New(rand.NewPCG(1, 1)), nil)
	v.create()
	v.write(v.inos[0], 0, record.ChunkSize)
	v.applyAll()
	written := v.log.at(v.log.end()).Ops[0]
	r.checkpoint()
	v.fs.Close()
	require.NoError(t, r.store.Close())
	r.open(v, v.log.end())
	defer func() { require.NoError(t, r.store.Close()) }()
	_, err := r.store.Locate(written.Blob, 0, 1)
	require.NoError(t, err)

	located := make(chan error, 1)
	var overlapped atomic.Bool
	r.fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind != faultfs.Read || !strings.HasSuffix(op.Path, ".sst") || overlapped.Load() {
			return nil
		}
		go func() {
			_, err := r.store.Locate(written.Blob, 0, 1)
			located <- err
		}()
		select {
		case err := <-located:
			overlapped.Store(err == nil)
		case <-time.After(20 * time.Second):
		}
		return nil
	}})
	const block = record.ChunkBlocks / 2
	e, err := r.store.Locate(written.Blob, block, 1)
	require.NoError(t, err)
	require.Equal(t, written.Seals[block:block+1], e.Seals)
	require.True(t, overlapped.Load())
}
