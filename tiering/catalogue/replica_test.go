package catalogue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/catalogue"
)

func TestMoveWithoutMembersKeepsOtherPins(t *testing.T) {
	cl, _ := withSnapshots(t, 3)
	ctx := t.Context()
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "a", To: 1}))
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "b", To: 2}))
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "b", From: 2, To: 3}))
	require.ErrorIs(t, cl.Delete(ctx, 1, false), catalogue.ErrPinned)
	require.NoError(t, cl.Delete(ctx, 2, false))
	require.ErrorIs(t, cl.Delete(ctx, 3, false), catalogue.ErrPinned)
}

func TestDropReplicaPins(t *testing.T) {
	cl, end := withSnapshots(t, 3)
	ctx := t.Context()
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "removed", To: 1}))
	require.NoError(t, cl.MovePin(ctx, catalogue.Move{Replica: "member", To: 2}))
	require.NoError(t, cl.PinForever(ctx, 3, "removed", "clone"))
	gone := []string{"removed", "never pinned", ""}
	require.NoError(t, cl.DropReplicaPins(ctx, gone))

	written := end.Object(volume.Catalogue())
	require.NoError(t, cl.DropReplicaPins(ctx, gone))
	require.Equal(t, written, end.Object(volume.Catalogue()), "a repeated call must not write")

	require.NoError(t, cl.Delete(ctx, 1, false))
	require.ErrorIs(t, cl.Delete(ctx, 2, false), catalogue.ErrPinned)
	require.ErrorIs(t, cl.Delete(ctx, 3, false), catalogue.ErrPinned)
}

// TestDropReplicaPinsWithoutCatalogue covers a catalog that never existed, and one that was lost.
func TestDropReplicaPinsWithoutCatalogue(t *testing.T) {
	for snapshots := range 2 {
		cl, end := withSnapshots(t, snapshots)
		require.NoError(t, end.Delete(t.Context(), volume.Catalogue()))
		require.NoError(t, cl.DropReplicaPins(t.Context(), []string{"removed"}))
		require.Nil(t, end.Object(volume.Catalogue()))
	}
}
