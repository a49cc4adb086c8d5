package cold_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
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
