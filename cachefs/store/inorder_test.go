package store_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
)

// TestReadInOrderSeesChanges checks that lookups during ReadInOrder see the latest applied records.
func TestReadInOrderSeesChanges(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, r := newVolume(t, rng)
		require.NoError(t, r.store.ReadInOrder(func() error {
			for range 6 {
				v.steps(8)
				v.applyAll()
				v.check()
				for _, w := range r.all() {
					absent, err := r.store.Absent(w.Ino, w.Chunk)
					require.NoError(t, err)
					require.Equal(t, store.Want{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: w.Last}, absent)
				}
			}
			return nil
		}))
		v.check()
		v.fs.Close()
		require.NoError(t, r.store.Close())
	})
}
