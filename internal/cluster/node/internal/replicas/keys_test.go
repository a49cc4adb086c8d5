package replicas

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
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
