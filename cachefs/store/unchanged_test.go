package store_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// installSince is like install, and tells the sender that the replica's state is at since.
func (r *replica) installSince(from *replica, since record.Acceptance) {
	snap, err := from.store.Snapshot()
	require.NoError(r.t, err)
	defer snap.Close()
	var stream bytes.Buffer
	require.NoError(r.t, snap.SendSince(r.t.Context(), &stream, meta.Change{Epoch: since.Epoch, Seq: since.Last}))
	in, err := store.ReadSnapshot(&stream)
	require.NoError(r.t, err)
	_, at := r.super()
	r.save(installing, at)
	require.NoError(r.t, store.Install(r.config(at), in.Position(), in.Next))
	r.save(serving, in.Position())
}

// TestInstallKeepsUnchangedBlocks checks that only the changed blocks of a chunk are absent after a
// state transfer.
func TestInstallKeepsUnchangedBlocks(t *testing.T) {
	rng := rand.New(rand.NewPCG(8, 8))
	v, a := newSealed(t, rng)
	defer v.fs.Close()
	v.create()
	v.write(v.inos[0], 0, record.ChunkSize)
	v.write(v.inos[0], record.ChunkSize, record.ChunkSize)
	v.applyAll()
	c := newReplica(t, rng, v.key)
	c.open(v, a.store.Position().Index)
	since := c.store.Position().Acceptance
	require.NoError(t, c.store.Close())
	v.write(v.inos[0], 5*record.BlockSize, record.BlockSize)
	v.write(v.inos[0], record.ChunkSize+100, record.BlockSize)
	v.applyAll()
	c.installSince(a, since)
	c.open(v, a.store.Position().Index)
	c.invariants()
	require.Equal(t, 3, c.requirePart(a))
	c.complete(a)
}

// TestInstallKeepsNoChangedBlock checks that kept blocks are current after random changes, even if
// the receiver reports a state that is older or newer than its data.
func TestInstallKeepsNoChangedBlock(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, a := newVolume(t, rng)
		defer v.fs.Close()
		var points []store.Checkpoint
		for range 4 {
			v.steps(25)
			v.applyAll()
			points = append(points, a.store.Position())
		}
		for _, reported := range points[:3] {
			c := newReplica(t, rng, v.key)
			c.open(v, points[1].Index)
			c.apply(v, points[1].Index+record.Index(rng.IntN(10))) // not durable
			require.NoError(t, c.store.Close())
			c.installSince(a, reported.Acceptance)
			c.open(v, a.store.Position().Index)
			c.invariants()
			c.requirePart(a)
			c.complete(a)
		}
	})
}
