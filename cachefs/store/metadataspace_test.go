package store_test

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
		r := &record.Record{Header: record.Header{Kind: kind, Name: record.Name{Epoch: 1, Incarnation: 1, Seq: record.Seq(index)}}, Ops: ops}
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
