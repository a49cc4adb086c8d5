package store_test

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// TestDeferredCompactions overwrites one key between checkpoints, and counts the tables that
// compactions write.
func TestDeferredCompactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, rand.New(rand.NewPCG(1, 1)), nil)
		s, err := store.Open(r.config(store.Checkpoint{}))
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		var tables atomic.Int64
		r.fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
			if op.Kind == faultfs.Create && strings.HasSuffix(op.Path, ".sst") {
				tables.Add(1)
			}
		}})
		var index record.Index
		compactionsDuring := func(checkpoints int64) int64 {
			for range checkpoints {
				index++
				require.NoError(t, s.Apply([]store.Entry{{Index: index, Record: &record.Record{
					Kind: record.Owner, Name: record.Name{Epoch: record.Epoch(index)},
					Muts: []record.Mutation{{Key: meta.SaltKey(1), Value: make([]byte, 40)}}}}}))
				_, err := s.Checkpoint()
				require.NoError(t, err)
				synctest.Wait()
			}
			synctest.Wait()
			return tables.Swap(0) - checkpoints
		}
		require.GreaterOrEqual(t, compactionsDuring(24), int64(3))

		resume := s.DeferMaintenance()
		require.Zero(t, compactionsDuring(12))
		overdue := compactionsDuring(28)
		require.Positive(t, overdue, "level 0 grows without bound")
		require.LessOrEqual(t, overdue, int64(4))

		resume()
		require.Positive(t, compactionsDuring(0), "the waiting compaction did not start")
		require.GreaterOrEqual(t, compactionsDuring(24), int64(3))
	})
}
