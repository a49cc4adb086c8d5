package restore_test

import (
	mrand "math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// TestDiskFillsUp fills the disk at each write of content or metadata in turn. The restore must
// return ENOSPC instead of waiting for space, and must resume once there is space again.
func TestDiskFillsUp(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(15, 53)), faulty.New())
	files := m.overwrittenFiles()
	for n := int64(1); ; n++ {
		place, fs := newPlace(t)
		var writes atomic.Int64
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if op.Grows && (op.Base() == "arena" || strings.HasSuffix(op.Path, ".sst")) {
				writes.Add(1)
			}
			if op.Grows && writes.Load() >= n {
				op.Part = 0
				return syscall.ENOSPC
			}
			return nil
		}})
		_, _, err := snapshot.CreateReplica(t.Context(), m.newest(), place)
		if err == nil {
			require.Greater(t, n, int64(10))
			return
		}
		require.ErrorIs(t, err, syscall.ENOSPC, "write %d", n)
		require.NotContains(t, err.Error(), "\n")
		fs.Watch(nil)
		m.requireSalvage(place, files, &restore.DataLossError{})
	}
}
