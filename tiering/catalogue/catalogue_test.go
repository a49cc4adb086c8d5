package catalogue_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// withSnapshots returns a bucket with n snapshots, each with a 4-byte pack and a 1-byte manifest.
func withSnapshots(t *testing.T, n int) (*catalogue.Client, *faulty.Endpoint) {
	end := faulty.New()
	cl := &catalogue.Client{Bucket: bucket.New(end, bucket.Config{}), Volume: volume}
	for range n {
		b, err := cl.Begin(t.Context(), catalogue.Request{Admit: admitAll, Names: 1})
		require.NoError(t, err)
		id := pack.ID{Upload: b.Number}
		_, err = cl.Bucket.PutNew(t.Context(), volume.Pack(id), bucket.Bytes([]byte("pack")))
		require.NoError(t, err)
		_, err = cl.Bucket.PutNew(t.Context(), volume.Manifest(b.Number), bucket.Bytes([]byte("m")))
		require.NoError(t, err)
		_, err = cl.Commit(t.Context(), &pack.Manifest{Number: b.Number, Packs: []pack.Info{{ID: id}}}, 1)
		require.NoError(t, err)
	}
	return cl, end
}

// TestHold checks that a pin lasts as long as its restore, and expires within an hour if the
// restore is killed.
func TestHold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cl, _ := withSnapshots(t, 4)
		ctx, interrupt := context.WithCancel(t.Context())
		release, err := cl.Hold(ctx, 1, "copy-0")
		require.NoError(t, err)
		require.NoError(t, cl.Pin(ctx, 2, "killed", "copy-1"))
		require.ErrorIs(t, cl.Delete(ctx, 2, true), catalogue.ErrPinned)
		time.Sleep(3 * catalogue.Lease)
		deleted, err := cl.Prune(ctx, 1)
		require.NoError(t, err)
		require.Equal(t, []pack.Number{2, 3}, deleted)
		require.ErrorContains(t, cl.Delete(ctx, 1, false), "copy-0 is being restored from it")
		interrupt()
		release()
		require.NoError(t, cl.Delete(t.Context(), 1, false))
		_, err = cl.Hold(t.Context(), 1, "copy-2")
		require.ErrorIs(t, err, catalogue.ErrNoSnapshot)
	})
}

// TestGrace checks that garbage is kept for a day, and that a dry run changes nothing.
func TestGrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cl, end := withSnapshots(t, 2)
		require.NoError(t, cl.Delete(t.Context(), 1, false))
		sweep := func(o catalogue.SweepOptions) catalogue.Swept {
			s, err := cl.Sweep(t.Context(), o)
			require.NoError(t, err)
			return s
		}
		time.Sleep(catalogue.Grace - time.Second)
		require.Equal(t, catalogue.Swept{Next: time.Now().UTC().Add(time.Second)}, sweep(catalogue.SweepOptions{}))
		time.Sleep(time.Second)
		require.Equal(t, catalogue.Swept{Objects: 2, Bytes: 5}, sweep(catalogue.SweepOptions{DryRun: true}))
		require.Equal(t, catalogue.Swept{Objects: 2, Bytes: 5}, sweep(catalogue.SweepOptions{}))
		require.Equal(t, []string{"v/uid/catalogue", "v/uid/pack/2-0", "v/uid/snapshot/2"}, end.Keys())
	})
}

// TestLostCatalogue checks that no new catalog is created while objects of a lost catalog exist.
func TestLostCatalogue(t *testing.T) {
	cl, end := withSnapshots(t, 1)
	require.NoError(t, end.Delete(t.Context(), volume.Catalogue()))
	_, err := cl.Begin(t.Context(), catalogue.Request{Admit: admitAll, Names: 1})
	require.ErrorIs(t, err, catalogue.ErrOutdated)
	require.Equal(t, []string{"v/uid/pack/1-0", "v/uid/snapshot/1"}, end.Keys())
}

// TestCommitNeedsItsPacks checks that a snapshot cannot be committed if it references a pack that
// the catalog does not retain for it.
func TestCommitNeedsItsPacks(t *testing.T) {
	cl, _ := withSnapshots(t, 2)
	_, err := cl.Begin(t.Context(), catalogue.Request{Admit: admitAll, Names: 1})
	require.NoError(t, err)
	_, err = cl.Commit(t.Context(), &pack.Manifest{Number: 3, Packs: []pack.Info{{ID: pack.ID{Upload: 1}}}}, 0)
	require.ErrorContains(t, err, "references pack 1-0, which the catalogue does not retain")
}
