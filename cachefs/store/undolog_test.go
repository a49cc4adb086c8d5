package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// TestUndoLogOfAnySize appends to a sparse undo log at offsets up to 1 TiB. Its index must keep
// a bounded number of runs in memory.
func TestUndoLogOfAnySize(t *testing.T) {
	dir, old := t.TempDir(), make([]byte, offset(0, record.ChunkBlocks))
	for block := range uint32(record.ChunkBlocks) {
		old[offset(0, block)] = byte(block)
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "arena"), old, 0o600))
	arena, err := disk.OS.Open(filepath.Join(dir, "arena"))
	require.NoError(t, err)
	defer arena.Close()
	l := newUndoLog()
	require.NoError(t, l.open(disk.OS, filepath.Join(dir, undoFile)))
	defer l.close()
	for i, end := range []int64{0, 33 << 30, 65 << 30, 1 << 40} {
		blob, blocks := record.BlobID(i+1), meta.Bitmap{0x5555555555555555, 0x3333333333333333}.Or(meta.BitmapOf(128, 128))
		var undos []undo
		for _, block := range list(blocks) {
			undos = append(undos, undo{kind: undoBlock, block: block, blob: blob})
		}
		l.end = end
		require.NoError(t, l.append(undos, arena))
		require.Len(t, l.of(blob).runs, (32+16+1)%maxRuns)
		require.Zero(t, l.evicted(blob))

		var dst [record.ChunkBlocks][]byte
		for block := range dst {
			dst[block] = make([]byte, record.BlockSize)
		}
		read, _ := l.read(blob, &dst)
		require.Equal(t, blocks, read)
		for _, block := range list(blocks) {
			require.True(t, bytes.Equal(old[offset(0, block):][:record.BlockSize], dst[block]), "block %d at %d", block, end)
		}
	}
}
