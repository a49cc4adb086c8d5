package upload

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// TestBatches checks that small chunks share a batch, that they do not overwrite each other, and
// that the buffer does not grow with the number of chunks.
func TestBatches(t *testing.T) {
	var wants []store.Want
	for _, run := range []struct{ chunks, blocks uint32 }{{130, 1}, {2, record.ChunkBlocks}, {5, 100}} {
		for range run.chunks {
			wants = append(wants, store.Want{Blob: record.BlobID(len(wants) + 1), Blocks: meta.BitmapOf(0, run.blocks)})
		}
	}
	data := func(w store.Want) []byte { return bytes.Repeat([]byte{byte(w.Blob)}, int(w.Bytes())) }
	export := func(w store.Want, old store.Content) (store.Content, error) {
		return store.Content{Data: append(old.Data[:0], data(w)...)}, nil
	}
	var b batch
	var lengths []int
	for len(wants) > 0 {
		n := batchLength(wants)
		require.NoError(t, b.read(wants[:n], export))
		for i, w := range wants[:n] {
			require.True(t, bytes.Equal(data(w), b.contents[i].Data), "blob %d", w.Blob)
		}
		require.Less(t, cap(b.data), 2*record.ChunkSize)
		lengths, wants = append(lengths, n), wants[n:]
	}
	require.Equal(t, []int{64, 64, 2, 1, 1, 2, 2, 1}, lengths)
}
