package cold_test

import (
	"context"
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
)

// evicted returns a volume whose data exists only in snapshot 1.
func evicted(t *testing.T) *volume {
	v := threePacks(t)
	v.snapshot()
	v.limit.Store(block)
	v.round()
	require.Zero(t, v.tier.Status().Resident)
	return v
}

// repairCatalogue rebuilds the catalog without temporary repair pins, so a snapshot is protected
// only if its user pins it again.
func (v *volume) repairCatalogue() {
	_, err := bucketrepair.Run(v.t.Context(), bucketrepair.Config{Source: v.client(), Tenant: "tenant", Name: string(v.id)})
	require.NoError(v.t, err)
}

func TestColdDataSurvivesALostCatalogue(t *testing.T) {
	v := evicted(t)
	require.NoError(t, v.Delete(t.Context(), v.id.Catalogue()))
	v.stop()
	v.start()
	_, err := v.tier.Verify(t.Context(), false)
	require.ErrorIs(t, err, catalogue.ErrNeedsRepair, "no file is reported as lost")
	_, err = v.upload(t.Context(), true, false)
	require.ErrorIs(t, err, catalogue.ErrNeedsRepair)

	v.repairCatalogue()
	v.limit.Store(1 << 30) // stop evicting, so that no new snapshot hides a missing pin
	v.round()
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)
	v.readAll()
}

func TestLazyRestorePinsAgainAfterARepair(t *testing.T) {
	v := threePacks(t)
	c := v.clone(true)
	require.NoError(t, v.Delete(t.Context(), v.id.Catalogue()))
	v.repairCatalogue()
	c.round()
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)
	require.NoError(t, c.tier.Fill(t.Context()))
	c.round()
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
	c.readAll()
}

// TestWrongPrefixIsNoLoss checks that Verify distinguishes a bucket without any object of the
// volume from a lost pack.
func TestWrongPrefixIsNoLoss(t *testing.T) {
	for _, v := range []*volume{evicted(t), threePacks(t).clone(true)} {
		require.NoError(t, v.Delete(t.Context(), "v/source/pack/1-0"))
		verdict := v.verify(true)
		require.NotEmpty(t, verdict.Lost)
		require.False(t, verdict.Elsewhere)
		for _, key := range v.Keys() {
			require.NoError(t, v.Delete(t.Context(), key))
		}
		v.stop()
		require.True(t, v.start().verify(true).Elsewhere)
	}
}

// TestPinOfRemovedReplicaIsDropped checks that a removed replica's pin is dropped even by a replica
// that has no pin of its own to move.
func TestPinOfRemovedReplicaIsDropped(t *testing.T) {
	v := threePacks(t)
	v.snapshot()
	require.NoError(t, v.client().MovePin(t.Context(), catalogue.Move{Replica: "removed", To: 1,
		Members: func(context.Context) ([]string, error) { return []string{"removed"}, nil }}))
	v.round()
	require.NoError(t, v.client().Delete(t.Context(), 1, false))
}

// TestOtherPinsStayWithoutMembers checks that a replica without a member list moves only its own
// pin.
func TestOtherPinsStayWithoutMembers(t *testing.T) {
	v := threePacks(t)
	v.members = nil
	v.stop()
	v.start().snapshot()
	require.NoError(t, v.client().MovePin(t.Context(), catalogue.Move{Replica: "unknown", To: 1}))
	v.create(block)
	v.snapshot()
	v.limit.Store(block)
	require.Positive(t, v.round().Evicted)
	require.ErrorIs(t, v.client().Delete(t.Context(), 1, false), catalogue.ErrPinned)
}

func TestALazyRestoreIsIndependentOnlyAfterItsDownload(t *testing.T) {
	c := threePacks(t).clone(true)
	c.round()
	require.False(t, c.tier.Independent())
	require.NoError(t, c.tier.Fill(t.Context()))
	require.False(t, c.tier.Independent(), "a power failure could still lose the downloaded blocks")
	c.round()
	require.True(t, c.tier.Independent())
}

func TestAnUnreadableOriginIsNoEvidence(t *testing.T) {
	c := threePacks(t).clone(true)
	dir := c.group.Store().Dir()
	require.NoError(t, disk.ReplaceFile(c.fs, c.fs.PathJoin(dir, pack.OriginFile), []byte("corrupt")))
	tier, err := cold.Open(cold.Config{Replica: c.group, ID: "owner", Catalogue: c.client(), FS: c.fs, Dir: dir,
		Limit: c.limit.Load, Logger: quiet})
	require.Error(t, err)
	_, err = tier.Round(t.Context())
	require.NoError(t, err)
	require.False(t, tier.Recalled())
}

// TestTheOriginOfARemovedReplicaIsReleased lets one store play both replicas: first the restored one,
// which never runs a round, and then one without an origin file.
func TestTheOriginOfARemovedReplicaIsReleased(t *testing.T) {
	v := threePacks(t)
	c := v.clone(true)
	members := []string{"first", "second"}
	open := func(id, dir string) *cold.Tier {
		tier, err := cold.Open(cold.Config{Replica: c.group, ID: id, Catalogue: c.client(), FS: c.fs, Dir: dir,
			SharedDir: "shared", Members: func(context.Context) ([]string, error) { return members, nil },
			Limit: c.limit.Load, Logger: quiet})
		require.NoError(t, err)
		return tier
	}
	open("first", c.group.Store().Dir())
	second := open("second", "elsewhere")
	deleteSource := func() error {
		_, err := second.Round(t.Context())
		require.NoError(t, err)
		return v.client().Delete(t.Context(), 1, false)
	}
	members = []string{"second"}
	require.ErrorIs(t, deleteSource(), catalogue.ErrPinned, "the replica has absent blocks")
	members = []string{"first", "second"}
	require.NoError(t, c.tier.Fill(t.Context()))
	require.ErrorIs(t, deleteSource(), catalogue.ErrPinned, "the first replica may still read the source")
	members = []string{"second"}
	require.NoError(t, deleteSource())
	left, err := c.fs.List("shared")
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestAPinNeverMovesToAnEarlierState covers snapshots that an older release has stored out of order.
func TestAPinNeverMovesToAnEarlierState(t *testing.T) {
	ctx, v := t.Context(), threePacks(t)
	earlier, err := v.client().Manifest(ctx, v.snapshot())
	require.NoError(t, err)
	v.create(4 * block)
	later := v.snapshot()
	v.limit.Store(block)
	require.Positive(t, v.round().Evicted)

	begun, err := v.client().Begin(ctx, catalogue.Request{Names: 1, Admit: func(pack.Owner) error { return nil }})
	require.NoError(t, err)
	earlier.Number, earlier.Packs, earlier.Pages = begun.Number, nil, nil // only its position matters
	sealed, err := earlier.Seal(v.id.Manifest(begun.Number), v.sealing, rand.Reader)
	require.NoError(t, err)
	_, err = v.bucket.PutNew(ctx, v.id.Manifest(begun.Number), bucket.Bytes(sealed))
	require.NoError(t, err)
	_, err = v.client().Commit(ctx, earlier, 0)
	require.NoError(t, err)

	v.round()
	require.ErrorIs(t, v.client().Delete(ctx, later, false), catalogue.ErrPinned)
	v.readAll()
}
