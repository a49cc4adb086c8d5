package store_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

// closedWithChunks returns a closed replica of a volume with one block in each of n chunks.
func closedWithChunks(t *testing.T, n int, evicted bool) (*volume, *replica) {
	v, a := newSealed(t, rand.New(rand.NewPCG(8, 8)))
	t.Cleanup(func() { v.fs.Close() })
	v.writeChunks(n, record.BlockSize)
	v.applyAll()
	if a.checkpoint(); evicted {
		a.evictAll()
		a.checkpoint()
	}
	require.NoError(t, a.store.Close())
	return v, a
}

// TestOpenLeavesTheBlobsToTheSurvey counts allocations, of which reading an evicted blob takes several.
func TestOpenLeavesTheBlobsToTheSurvey(t *testing.T) {
	_, a := closedWithChunks(t, 3000, true)
	cost := func(surveyAbove uint32) float64 {
		_, at := a.super()
		cfg := a.config(at)
		cfg.Offline, cfg.SurveyAbove = true, surveyAbove
		return testing.AllocsPerRun(1, func() {
			s, err := store.Open(cfg)
			require.NoError(t, err)
			require.NoError(t, s.Close())
		})
	}
	later, now := cost(1), cost(0)
	require.Greater(t, now-later, 3.0*3000, "%v and %v allocations", now, later)
}

// TestCountsDuringTheSurvey checks that a store never seems independent of its bucket.
func TestCountsDuringTheSurvey(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		_, a := closedWithChunks(t, 10, evicted)
		_, at := a.super()
		s, err := store.Open(a.config(at))
		require.NoError(t, err)
		require.True(t, s.Counts().Partial)
		require.Equal(t, evicted, s.Counts().EvictedBytes > 0)

		require.NoError(t, s.Reclaimer.Reclaim(at.Index, false))
		require.NoError(t, s.Surveyor.AwaitSurvey(t.Context()))
		c := s.Counts()
		require.False(t, c.Partial)
		require.EqualValues(t, 10*record.BlockSize, c.ResidentBytes+c.EvictedBytes)
		require.Equal(t, evicted, c.ResidentBytes == 0)
		require.NoError(t, s.Close())
	}
}

// TestSurveyFindsTheFreeSlots checks that slots that a previous process freed are released, and no others.
func TestSurveyFindsTheFreeSlots(t *testing.T) {
	v, a := newSealed(t, rand.New(rand.NewPCG(8, 8)))
	defer v.fs.Close()
	removed := v.writeChunks(7, record.BlockSize)
	v.writeChunks(3, record.BlockSize)
	v.unlink(removed)
	v.applyAll()
	a.checkpoint()
	require.NoError(t, a.store.Close())
	a.open(v, v.log.end())
	require.Equal(t, []int{7}, a.giveBack())
	a.scrub(0)
}

// TestSurveyStopsATruncatedStore checks that a store that already serves notices a short arena.
func TestSurveyStopsATruncatedStore(t *testing.T) {
	_, a := closedWithChunks(t, 10, false)
	a.shortenArena(5)
	_, at := a.super()
	s, err := store.Open(a.config(at))
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, s.Reclaimer.Reclaim(at.Index, false))
	require.ErrorIs(t, s.Surveyor.AwaitSurvey(t.Context()), store.ErrCorrupt)
	require.True(t, s.Stopped())
}

// TestNewBlobsAvoidTheSlotsOfReplayedOnes loses the end of the arena, with blobs that the metadata has.
func TestNewBlobsAvoidTheSlotsOfReplayedOnes(t *testing.T) {
	rng := rand.New(rand.NewPCG(8, 8))
	v, _ := newSealed(t, rng)
	defer v.fs.Close()
	b := newReplica(t, rng, v.key)
	v.writeChunks(3, record.BlockSize)
	b.open(v, v.log.end())
	v.writeChunks(3, record.BlockSize)
	b.apply(v, v.log.end())
	_, err := b.store.Checkpoint() // the superblock does not get it
	require.NoError(t, err)
	require.NoError(t, b.store.Close())
	b.shortenArena(3)

	v.writeChunks(3, record.BlockSize)
	b.open(v, v.log.end())
	b.invariants()
	b.scrub(0)
}

// shortenArena removes the end of the arena of a closed replica.
func (r *replica) shortenArena(slots int) {
	f, err := r.fs.Open("r/arena")
	require.NoError(r.t, err)
	data := make([]byte, (slots-1)*record.ChunkSize+record.BlockSize)
	_, err = f.ReadAt(data, 0)
	require.NoError(r.t, errors.Join(err, f.Close()))
	f, err = r.fs.Create("r/arena", disk.Category)
	require.NoError(r.t, err)
	_, err = f.Write(data)
	require.NoError(r.t, errors.Join(err, f.Close()))
}
