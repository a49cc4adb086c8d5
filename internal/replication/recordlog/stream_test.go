package recordlog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

func TestOnlyUncommittedAppendsFormAStream(t *testing.T) {
	const blocks, writes, least = 4, 256, 128 << 10
	// placed counts the writes that follow at least 128 KiB of their stream.
	placed := func(stride, commitEvery uint32) (n int) {
		var s stream
		for i := range uint32(writes) {
			at := i * stride
			o := record.BlockOp{Blob: record.BlobID(1 + at/record.ChunkBlocks), First: at % record.ChunkBlocks, Count: blocks,
				Data: make([]byte, blocks*record.BlockSize)}
			if s.add(&o) >= least {
				n++
			}
			if (i+1)%commitEvery == 0 {
				s.committed(least / 2)
				s.committed(least / 2) // the commit of another volume
			}
		}
		return n
	}
	require.Equal(t, writes-7, placed(blocks, 20), "a stream continues across chunks and commits")
	require.Zero(t, placed(blocks, 2), "a database's log")
	require.Zero(t, placed(2*blocks, 20), "scattered writes")
}
