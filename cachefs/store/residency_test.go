package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
)

func TestResidencyEndsAfterItsLastBlock(t *testing.T) {
	r := residency{slot: 3}
	require.Zero(t, r.end())
	for block := range uint32(record.ChunkBlocks) {
		r.present.Set(block)
		require.Equal(t, offset(3, block+1), r.end())
	}
}
