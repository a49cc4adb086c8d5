package store

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

func TestGroupsOf(t *testing.T) {
	for first := range uint32(record.ChunkBlocks) {
		var want sealfile.Groups
		for count := uint32(0); first+count <= record.ChunkBlocks; count++ {
			if got := groupsOf(first, count); got != want {
				t.Fatalf("groupsOf(%d, %d) = %b, want %b", first, count, got, want)
			}
			want |= 1 << ((first + count) / sealGroup)
		}
	}
}

// TestResidenciesOutliveTheirBlobs loads more blobs than the cache holds, and then removes them from
// Pebble to see which ones are still in memory.
func TestResidenciesOutliveTheirBlobs(t *testing.T) {
	const cached = 2
	for name, c := range map[string]struct{ blobs, blocks, want int }{
		"all fit":     {blobs: 100, blocks: record.ChunkBlocks, want: 100},
		"too many":    {blobs: 1000, blocks: record.ChunkBlocks, want: cached * (1 + residenciesPerBlob)},
		"small files": {blobs: 100, blocks: 1, want: cached},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := openMeta(Config{FS: vfs.NewMem(), Dir: "r", BlobCache: cached, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			defer func() { db.beginClose(); require.NoError(t, db.close()) }()
			blobs := newBlobCache(db)
			blobs.mu.Lock()
			defer blobs.mu.Unlock()
			for id := range record.BlobID(c.blobs) {
				r := residency{slot: uint32(id), present: meta.BitmapOf(0, uint32(c.blocks))}
				require.NoError(t, db.pebble.Set(residencyKey(id), r.append(nil), pebble.NoSync))
				_, err := blobs.getUnlocking(id, 0, 0)
				require.NoError(t, err)
				require.NoError(t, db.pebble.Delete(residencyKey(id), pebble.NoSync))
			}
			require.Equal(t, c.want, len(blobs.entries)+len(blobs.residencies))
			if c.want < c.blobs {
				return
			}
			for id := range record.BlobID(c.blobs) {
				b, err := blobs.getUnlocking(id, 0, 0)
				require.NoError(t, err)
				require.NotNil(t, b)
				require.EqualValues(t, id, b.slot)
				require.NotContains(t, blobs.residencies, id, "a change to the blob would make this entry stale")
			}
		})
	}
}
