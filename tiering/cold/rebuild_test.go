package cold_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// rebuilding returns a new follower that has only the metadata, and the seals of the blocks that
// the owner has evicted.
func rebuilding(v *volume) (*follower, []store.SealList) {
	f := &follower{of: v, fs: v.newDisk()}
	f.install()
	v.t.Cleanup(func() { require.NoError(v.t, f.store.Close()) })
	wants, _, err := f.store.Filler.Missing(v.t.Context(), nil, 100)
	require.NoError(v.t, err)
	lists, err := v.group.Store().Evictor.ExportEvicted(wants)
	require.NoError(v.t, err)
	return f, lists
}

// TestRebuildDoesNotRelyOnLostPack checks that the blocks of a lost pack stay absent, so that the
// replica still fetches them from a peer that has them. The follower has the pack's index cached.
func TestRebuildDoesNotRelyOnLostPack(t *testing.T) {
	v := evicted(t)
	f, lists := rebuilding(v)
	first := store.SealList{Want: lists[0].Want, Seals: lists[0].Seals[:1:1]}
	first.Keep(meta.BitmapOf(0, 1))
	require.NoError(t, f.tier.EvictAbsent(t.Context(), []store.SealList{first}))
	require.NoError(t, v.Delete(t.Context(), "v/source/pack/1-0"))

	require.NoError(t, f.tier.EvictAbsent(t.Context(), lists))
	lost := int64(v.packs-1) * record.BlockSize
	require.Equal(t, v.tier.Status().Evicted-lost, f.tier.Status().Evicted)
}
