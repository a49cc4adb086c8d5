package store_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// fetchAll exports from a peer everything that the replica is missing.
func (r *replica) fetchAll(from *replica) (batch []store.Fetched) {
	wants, _, err := r.store.Filler.Missing(r.t.Context(), nil, 1000)
	require.NoError(r.t, err)
	require.NoError(r.t, from.store.Exporter.ExportAll(wants, func(w store.Want, c store.Content, err error) error {
		c.Data = slices.Clone(c.Data)
		batch = append(batch, store.Fetched{Want: w, Content: c})
		return err
	}))
	return batch
}

// TestFillAllDuringWrites checks that one batch completes a replica, even if the chunks change
// while the batch is in flight.
func TestFillAllDuringWrites(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		defer v.fs.Close()
		v.create()
		hot := v.inos[0]
		v.write(hot, 0, 64<<10)
		v.inos = nil // exclude this file from the random changes
		v.steps(40)
		v.applyAll()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		batch := c.fetchAll(a)
		v.write(hot, record.BlockSize, record.BlockSize)
		v.steps(20)
		v.applyAll()
		c.apply(v, a.store.Position().Index)
		c.store.Filler.FillAll(batch)
		for _, f := range batch {
			require.NoError(t, f.Err)
		}
		require.Zero(t, c.requirePart(a))
		c.complete(a)
	})
}

// TestFillAllRefuses checks that FillAll rejects data that is corrupt or older than the request.
func TestFillAllRefuses(t *testing.T) {
	rng := rand.New(rand.NewPCG(6, 6))
	v, a := newSealed(t, rng)
	defer v.fs.Close()
	v.create()
	v.write(v.inos[0], 0, 64<<10)
	v.applyAll()
	old, err := a.store.Exporter.Export(a.all()[0])
	require.NoError(t, err)
	v.write(v.inos[0], 0, record.BlockSize)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	require.NoError(t, c.install(a))
	c.open(v, a.store.Position().Index)
	batch := c.fetchAll(a)
	batch[0].Content.Data[5000] ^= 1
	batch = append(batch, store.Fetched{Want: batch[0].Want, Content: old})
	c.store.Filler.FillAll(batch)
	require.ErrorIs(t, batch[0].Err, store.ErrForged)
	require.ErrorIs(t, batch[1].Err, store.ErrBehind)
	require.Equal(t, 16, c.requirePart(a))
}

// TestSaveFilled checks that saved blocks no longer count as unsaved, and are part of the digest.
// TestCrashWhileFilled covers power failures.
func TestSaveFilled(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		defer v.fs.Close()
		v.steps(40)
		v.create()
		v.write(v.inos[0], 0, 100_000)
		v.applyAll()
		c := newReplica(t, rng, v.key)
		require.NoError(t, c.install(a))
		c.open(v, a.store.Position().Index)
		c.store.Filler.FillAll(c.fetchAll(a))
		require.NotZero(t, c.store.Counts().UnsavedBytes)
		require.NoError(t, c.store.Filler.SaveFilled())
		require.Zero(t, c.store.Counts().UnsavedBytes)
		require.Equal(t, a.digest(), c.digest())
	})
}
