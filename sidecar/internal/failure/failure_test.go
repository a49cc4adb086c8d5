package failure

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
)

// TestCorruptExcludesIntactData checks that data of another format version or tenant does not count
// as corrupt, so that it is never replaced.
func TestCorruptExcludesIntactData(t *testing.T) {
	require.False(t, Corrupt(&diskdir.NotOursError{Sound: true}))
	require.True(t, Corrupt(&diskdir.NotOursError{}))
	require.False(t, Corrupt(&journal.MismatchError{}))
	require.False(t, Corrupt(fmt.Errorf("%w: %w", local.ErrReplace, store.ErrCorrupt)))
	require.False(t, Corrupt(nil))
}
