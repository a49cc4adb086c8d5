package catalogue_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// beforeDelete calls a hook before each DELETE.
type beforeDelete struct {
	bucket.Endpoint
	hook func()
}

func (b beforeDelete) Delete(ctx context.Context, key string) error {
	b.hook()
	return b.Endpoint.Delete(ctx, key)
}

// TestPinRacesWithDeleteFromFullBucket pins a snapshot just before each DELETE in turn. Either the
// pin must fail or the snapshot must stay complete.
func TestPinRacesWithDeleteFromFullBucket(t *testing.T) {
	for at, wantPinned := range []bool{true, false} {
		cl, end := withSnapshots(t, 2)
		before, deletes, pinErr := end.Keys(), 0, fmt.Errorf("no pin was tried")
		end.Fail(faulty.Faults{Quota: 1})
		deleter := &catalogue.Client{Volume: volume, Bucket: bucket.New(beforeDelete{end, func() {
			if deletes++; deletes == at+1 {
				end.Fail(faulty.Faults{})
				pinErr = cl.PinForever(t.Context(), 1, "id", "copy-0")
			}
		}}, bucket.Config{})}
		err := deleter.Delete(t.Context(), 1, false)
		if wantPinned {
			require.NoError(t, pinErr)
			require.ErrorIs(t, err, catalogue.ErrPinned)
			require.ElementsMatch(t, before, end.Keys())
		} else {
			require.ErrorIs(t, pinErr, catalogue.ErrNoSnapshot)
			require.NoError(t, err)
			require.Nil(t, end.Object("v/uid/pack/1-0"))
		}
	}
}

func TestFullBucketKeepsWhatIsInUse(t *testing.T) {
	cl, end := withSnapshots(t, 4)
	ctx := t.Context()
	require.NoError(t, cl.Pin(ctx, 2, "id", "copy-0"))
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "a", To: 3,
		Members: func(context.Context) ([]string, error) { return []string{"a"}, nil }}))
	end.Fail(faulty.Faults{Quota: 1})
	before := end.Keys()
	require.ErrorIs(t, cl.Delete(ctx, 2, false), catalogue.ErrPinned)
	require.ErrorIs(t, cl.Delete(ctx, 3, false), catalogue.ErrPinned)
	require.ErrorIs(t, cl.Delete(ctx, 4, false), bucket.ErrNoRoom, "the replica may be moving its pin there")
	require.Equal(t, before, end.Keys())
	_, err := cl.Prune(ctx, 1)
	require.ErrorIs(t, err, catalogue.ErrStillListed)
	require.Len(t, end.Keys(), len(before)-2)
}

// TestFinishDeletesKeepsALostManifestVisible checks that FinishDeletes removes only snapshots that
// have no objects left.
func TestFinishDeletesKeepsALostManifestVisible(t *testing.T) {
	cl, end := withSnapshots(t, 3)
	end.Fail(faulty.Faults{Quota: 1})
	require.ErrorIs(t, cl.Delete(t.Context(), 1, false), catalogue.ErrStillListed)
	end.Fail(faulty.Faults{})
	require.NoError(t, end.Delete(t.Context(), volume.Manifest(2)))
	removed, err := cl.FinishDeletes(t.Context())
	require.NoError(t, err)
	require.Equal(t, []pack.Number{1}, removed)
}

// TestSweepCollectsAfterAPinExpires checks that Sweep collects an automatic snapshot after its pin
// expires even if nothing else updates the catalog, as for a deleted volume.
func TestSweepCollectsAfterAPinExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cl, end := withSnapshots(t, 0)
		for range 2 {
			b, err := cl.Begin(t.Context(), catalogue.Request{Admit: admitAll, Names: 1, Automatic: true})
			require.NoError(t, err)
			_, err = cl.Bucket.PutNew(t.Context(), volume.Manifest(b.Number), bucket.Bytes([]byte("m")))
			require.NoError(t, err)
			_, err = cl.Commit(t.Context(), &pack.Manifest{Number: b.Number}, 0)
			require.NoError(t, err)
			require.NoError(t, cl.Pin(t.Context(), b.Number, "killed", "copy-0"))
		}
		time.Sleep(catalogue.Lease)
		for _, dryRun := range []bool{true, false} {
			swept, err := cl.Sweep(t.Context(), catalogue.SweepOptions{Now: true, DryRun: dryRun})
			require.NoError(t, err)
			require.Equal(t, 1, swept.Objects)
		}
		require.Equal(t, []string{"v/uid/catalogue", "v/uid/snapshot/2"}, end.Keys())
	})
}

// TestLostCatalogueIsNotAnEmptyOne checks that no operation replaces a lost catalog, even after the
// first snapshot has been deleted.
func TestLostCatalogueIsNotAnEmptyOne(t *testing.T) {
	cl, end := withSnapshots(t, 2)
	ctx := t.Context()
	require.NoError(t, cl.Mark(ctx))
	require.NoError(t, cl.Delete(ctx, 1, false))
	_, err := cl.Sweep(ctx, catalogue.SweepOptions{Now: true})
	require.NoError(t, err)
	require.NoError(t, end.Delete(ctx, volume.Catalogue()))
	before := end.Keys()

	_, errRead := cl.Catalogue(ctx)
	_, errBegin := cl.Begin(ctx, catalogue.Request{Admit: admitAll, Names: 1})
	_, errSweep := cl.Sweep(ctx, catalogue.SweepOptions{Now: true})
	errShip := cl.ReserveSegments(ctx, catalogue.Reservation{Admit: admitAll, End: 32})
	for _, err := range []error{errRead, errBegin, errSweep, errShip, cl.Unpin(ctx, 2, "id")} {
		require.ErrorIs(t, err, catalogue.ErrNeedsRepair)
		require.NotErrorIs(t, err, catalogue.ErrNoSnapshot)
	}
	require.Equal(t, before, end.Keys())
}
