package store_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/longtest"
)

var errInterrupted = errors.New("state transfer interrupted")

// installInterrupted starts a state transfer from another replica and aborts it near the end.
func (r *replica) installInterrupted(from *replica, rng *rand.Rand) {
	snap, err := from.store.Snapshot()
	require.NoError(r.t, err)
	defer snap.Close()
	var stream bytes.Buffer
	require.NoError(r.t, snap.Send(context.Background(), &stream))
	keys := 0
	in, err := store.ReadSnapshot(bytes.NewReader(stream.Bytes()))
	require.NoError(r.t, err)
	for _, _, err = in.Next(); err == nil; _, _, err = in.Next() {
		keys++
	}
	in, err = store.ReadSnapshot(&stream)
	require.NoError(r.t, err)
	_, at := r.super()
	r.save(installing, at)
	left := keys - rng.IntN(min(keys, 8)) // the sender's missing-block entries come last
	require.ErrorIs(r.t, store.Install(r.config(at), in.Position(), func() (key, value []byte, err error) {
		if left--; left < 0 {
			return nil, nil, errInterrupted
		}
		return in.Next()
	}), errInterrupted)
}

// fillFrom fetches as many absent blocks as the other replica can provide.
func (r *replica) fillFrom(from *replica) {
	for after := store.Cursor(nil); ; {
		wants, next, err := r.store.Filler.Missing(r.t.Context(), after, 3)
		require.NoError(r.t, err)
		for _, w := range wants {
			_, err := r.fill(w, from)
			require.NoError(r.t, err)
		}
		if after = next; after == nil {
			r.checkpoint()
			r.invariants()
			return
		}
	}
}

// TestInstallKeepsBlocksThatSenderIsMissing checks that the receiver of a state transfer keeps the
// blocks that the sender is missing, if they are recent enough. No data is lost although the only
// complete replica is.
func TestInstallKeepsBlocksThatSenderIsMissing(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, lost := newVolume(t, rng)
		defer v.fs.Close()
		v.steps(80)
		v.applyAll()
		old := lost.store.Position().Index
		a, b := newReplica(t, rng, v.key), newReplica(t, rng, v.key)
		a.open(v, old)
		require.NoError(t, a.store.Close()) // replica a goes offline
		v.steps(60)
		v.applyAll()
		b.open(v, old+record.Index(rng.IntN(20)))
		b.apply(v, lost.store.Position().Index)
		b.checkpoint()

		require.NoError(t, a.install(lost)) // a returns and receives only the metadata
		a.open(v, lost.store.Position().Index)
		require.NotZero(t, a.requirePart(lost))
		require.NoError(t, b.store.Close()) // replica b goes offline
		v.steps(60)
		v.applyAll()
		a.apply(v, lost.store.Position().Index)
		a.checkpoint()
		a.requirePart(lost)

		if rng.IntN(2) == 0 {
			b.installInterrupted(a, rng)
		}
		require.NoError(t, b.install(a))
		b.open(v, lost.store.Position().Index)
		b.invariants()
		b.requirePart(lost)
		a.fillFrom(b)
		b.fillFrom(a)
		require.Zero(t, a.requirePart(lost))
		require.Zero(t, b.requirePart(lost))
		a.complete(b)
		b.complete(a)
		require.Equal(t, lost.digest(), a.digest())
	})
}

// TestInstallDropsStaleBlocks checks that the receiver drops its blocks if they are older than the
// blocks that the sender is missing.
func TestInstallDropsStaleBlocks(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		v, lost := newVolume(t, rng)
		defer v.fs.Close()
		v.steps(80)
		v.applyAll()
		old := lost.store.Position().Index
		a, b := newReplica(t, rng, v.key), newReplica(t, rng, v.key)
		a.open(v, old)
		require.NoError(t, a.store.Close())
		v.steps(60)
		v.applyAll()
		end := lost.store.Position().Index
		b.open(v, old+record.Index(rng.IntN(int(end-old))))
		require.NoError(t, b.store.Close())
		require.NoError(t, a.install(lost))
		a.open(v, end)
		require.NoError(t, b.install(a))
		b.open(v, end)
		b.invariants()
		b.requirePart(lost)
		b.fillFrom(lost)
		require.Zero(t, b.requirePart(lost))
	})
}
