package sidecar

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/block"
)

func TestUnreadableDiskIsNotCorrupt(t *testing.T) {
	verdict := &block.Error{Reason: block.Damaged}
	require.True(t, block.Is(unlessUnreadable(verdict, 0), block.Damaged))
	require.True(t, block.Is(unlessUnreadable(verdict, 1), block.Failed))
	require.NoError(t, unlessUnreadable(nil, 1))
}
