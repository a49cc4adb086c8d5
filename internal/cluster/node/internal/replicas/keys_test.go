package replicas

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestAnUnreadableKeyDoesNotStopThePrefetch(t *testing.T) {
	w := newWorld(t)
	for _, pod := range []string{"db-1", "db-2"} {
		w.Object = volumetest.Ready(pod, "n1", "n2", "n3")
		w.Object.Status.KeyID = "0123456789abcdef"
		require.NoError(t, w.s.ledger.Refresh(t.Context(), "shop", w.Object.Name))
	}
	unreadable := errors.New("invalid ciphertext")
	var requested []string
	w.s.cfg.Key = func(_ context.Context, v v1alpha1.Volume, _ bool) ([]byte, error) {
		requested = append(requested, v.Name)
		return nil, unreadable
	}
	require.ErrorIs(t, w.s.prefetchKeys(t.Context()), unreadable)
	require.Subset(t, requested, []string{"data-db-1", "data-db-2"})
}

// leave removes the replica on n1 from the volume. The replica's data stays as garbage.
func (w *world) leave() {
	w.Change(func(v *v1alpha1.Volume) {
		v.Members, v.Nodes, v.ConfIndex = v.Members[1:], v.Nodes[1:], v.ConfIndex+1
		v.AssignedNode, v.AssignedDisk = "", ""
	})
}

// escrow runs one step of escrowKeys, and returns what the node then keeps of the volume's key.
func (w *world) escrow() volumekey.Escrow {
	require.NoError(w.t, w.s.ledger.Refresh(w.t.Context(), "shop", "data-db-0"))
	require.NoError(w.t, w.s.escrowKeys()(w.t.Context()))
	r, known := w.s.ledger.Find("shop", "data-db-0")
	require.True(w.t, known)
	return r.Escrow
}

func TestANodeThatOnlyMountsAVolumeKeepsNoShare(t *testing.T) {
	w := newWorld(t)
	w.encrypt()
	w.Change(func(v *v1alpha1.Volume) { v.Clients = []v1alpha1.Client{volumetest.Client("db-0", "n1")} })
	w.leave()
	require.NotEmpty(t, w.escrow().Share, "the removed replica may still be needed")

	w.Object.Status.Garbage = nil
	w.Change(func(*v1alpha1.Volume) {})
	require.Zero(t, w.escrow())
}

func TestAKeyServiceEndsTheShareOfARemovedReplica(t *testing.T) {
	w := newWorld(t)
	keys := w.encrypt()
	w.leave()
	keys.version = "remora:v2"
	require.Zero(t, w.escrow(), "two such disks would bypass the key service")

	wrapped := volumekey.Escrow{KeyID: "k", Wrapped: "vault:v1:a", WrappedBy: "remora"}
	require.NoError(t, w.s.ledger.UpdateRecord(w.Object, func(r *ledger.Record) error { r.Escrow = wrapped; return nil }))
	require.Equal(t, wrapped, w.escrow(), "the node could not get a wrapped key again")
}

func TestAShareSurvivesTheLossOfItsVolumeObject(t *testing.T) {
	w := newWorld(t)
	keys := w.encrypt()
	w.leave()
	share := w.escrow()
	w.Object, keys.version = nil, "remora:v2"
	require.Equal(t, share, w.escrow())
}
