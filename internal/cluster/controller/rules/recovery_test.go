package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume"
)

func TestASingleReplicaHasAKeyHolder(t *testing.T) {
	w := newWorld(t, 4)
	replicated, single := w.Volumes[0], w.addPod("single", "n1")
	replicated.Status.KeyID, single.Status.KeyID = "key", "key"
	w.run(3 * time.Second)
	require.Empty(t, volume.KeyHolder(replicated))
	require.True(t, volume.Protected(single))
	first := volume.KeyHolder(single)
	require.Contains(t, []string{"n2", "n3", "n4"}, first)
	require.Contains(t, single.Labels, volume.NodeLabel(first))

	delete(w.Nodes, first)
	w.run(3 * time.Second)
	require.Contains(t, w.Nodes, volume.KeyHolder(single))
	require.NotContains(t, single.Labels, volume.NodeLabel(first))

	deleted := volume.Tombstone{Volume: single, Purge: true}
	require.False(t, w.onAnyNode(deleted))
	w.Nodes[volume.KeyHolder(single)].Report.Volumes = []string{single.ID()}
	require.True(t, w.onAnyNode(deleted), "the tombstone stays until the share is deleted")
}
