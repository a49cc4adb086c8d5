package store_test

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestSealsOfDeletedContentAreReleased deletes a large file with a single batch. Its seals must leave
// the disk although no further write causes a compaction.
func TestSealsOfDeletedContentAreReleased(t *testing.T) {
	longtest.Skip(t)
	const chunks = 4 << 10
	s, err := store.Open(store.Config{FS: disk.OS, Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	var index record.Index
	apply := func(kind record.Kind, ops []record.BlockOp, placed ...store.Placement) {
		r := &record.Record{Kind: kind, Name: record.Name{Epoch: 1, Incarnation: 1, Seq: record.Seq(index)}, Ops: ops}
		index++
		require.NoError(t, s.Apply([]store.Entry{{Index: index, Record: r, Placed: placed}}))
	}
	apply(record.Owner, nil)
	random, seals := rand.NewChaCha8([32]byte{}), make([]record.Seal, record.ChunkBlocks)
	var frees []record.BlockOp
	for n := range uint32(chunks) { // placed content need not exist
		for i := range seals {
			_, _ = random.Read(seals[i].Tag[:]) // never fails
			seals[i].CRC = uint32(random.Uint64())
		}
		write := record.BlockOp{Kind: record.WriteBlocks, Blob: record.BlobID(n + 1), Count: record.ChunkBlocks, Seals: seals}
		apply(record.Change, []record.BlockOp{write}, store.Placement{Slot: n})
		frees = append(frees, record.BlockOp{Kind: record.FreeBlob, Blob: write.Blob})
	}
	_, err = s.Checkpoint()
	require.NoError(t, err)
	full := s.MetadataBytes()
	apply(record.Change, frees)
	_, err = s.Checkpoint()
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.MetadataBytes() < full/4 }, 2*time.Minute, 10*time.Millisecond)
}

// TestDeletedXattrsAreReleased replaces large values with too few bytes to fill a memtable.
func TestDeletedXattrsAreReleased(t *testing.T) {
	const values, size = 1200, 64 << 10
	cfg := store.Config{FS: disk.OS, Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	s, err := store.Open(cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	var index record.Index
	apply := func(kind record.Kind, muts ...record.Mutation) {
		r := &record.Record{Kind: kind, Name: record.Name{Epoch: 1, Incarnation: 1, Seq: record.Seq(index)}, Muts: muts}
		index++
		require.NoError(t, s.Apply([]store.Entry{{Index: index, Record: r}}))
	}
	apply(record.Owner)
	random, sum := rand.NewChaCha8([32]byte{}), meta.XattrKey(meta.Root, meta.XattrBytes)
	shrink := []record.Mutation{{Key: sum, Value: meta.EncodeXattrBytes(values)}}
	for n := range uint64(values) {
		key, value := meta.XattrKey(meta.Ino(n+2), "user.a"), make([]byte, size)
		_, _ = random.Read(value) // never fails
		apply(record.Change, record.Mutation{Key: key, Value: value}, record.Mutation{Key: sum, Value: meta.EncodeXattrBytes(n * size)})
		shrink = append(shrink, record.Mutation{Key: key, Value: []byte{1}})
	}
	_, err = s.Checkpoint()
	require.NoError(t, err)
	require.False(t, s.HasDeadXattrs())
	apply(record.Change, shrink...)
	require.True(t, s.HasDeadXattrs())
	s.CompactXattrs(1 << 30)
	require.Eventually(t, func() bool { return s.MetadataBytes() < values*size/4 }, time.Minute, 10*time.Millisecond)
}

// TestMetadataBytesOfAnIdleStoreIsCached counts allocations, because sampling Pebble's metrics makes several.
// A disk asks all of its stores on behalf of each of them.
func TestMetadataBytesOfAnIdleStoreIsCached(t *testing.T) {
	s, err := store.Open(store.Config{FS: disk.OS, Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	empty := s.MetadataBytes()
	owner := &record.Record{Kind: record.Owner, Name: record.Name{Epoch: 1, Incarnation: 1}}
	require.NoError(t, s.Apply([]store.Entry{{Index: 1, Record: owner}}))
	_, err = s.Checkpoint()
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.MetadataBytes() > empty }, time.Minute, time.Millisecond)
	require.Zero(t, testing.AllocsPerRun(1000, func() { s.MetadataBytes() }))
}
