package replication_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestStill checks that writes and fsync complete while applying is paused, and reach the store
// afterward.
func TestStill(t *testing.T) {
	h := replicationtest.NewMemHistory(t, rand.New(rand.NewPCG(1, 1)))
	defer h.Stop()
	c := &cachefs.Caller{}
	for range 3 {
		_, err := h.Volume().Create(c, meta.Root, "before", cachefs.Node{Mode: 0o100644})
		require.NoError(t, err)
		require.NoError(t, h.Volume().Sync(t.Context(), c))
		require.NoError(t, h.Group().Still(t.Context(), func(s *store.Store) error {
			_, there, err := s.Get(meta.DirentKey(meta.Root, "before"))
			require.NoError(t, err)
			require.True(t, there)
			at := s.Position()
			for range 1000 { // more records than one apply batch
				mode := uint32(0o600)
				_, err := h.Volume().SetAttr(c, meta.Root, cachefs.SetAttr{Mode: &mode})
				require.NoError(t, err)
			}
			require.NoError(t, h.Volume().Sync(t.Context(), c))
			require.Equal(t, at, s.Position())
			return nil
		}))
		require.NoError(t, h.Volume().Unlink(c, meta.Root, "before"))
	}
}
