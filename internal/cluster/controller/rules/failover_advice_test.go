package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
)

func TestForceDeletionIsAdvisedOnlyWhereItMovesThePod(t *testing.T) {
	never := func(w *world) {
		w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{Failover: "never"}}}
	}
	for name, c := range map[string]struct {
		change     func(*world)
		has, lacks string
	}{
		"failover: never": {never, "--force", "manifest"},
		"a bare pod":      {func(w *world) { w.Pods[0].OwnerReferences = nil }, "save the pod's manifest", "doctor"},
		"DaemonSet pod":   {func(w *world) { w.Pods[0].OwnerReferences[0].Kind = "DaemonSet" }, "Bring the node back", "--force"},
		"no quorum":       {func(w *world) { w.reports["n2"] = replica(status.Syncing) }, "doctor", "--force"},
	} {
		w := newWorld(t, 3)
		c.change(w)
		w.switchOff("n1")
		require.Contains(t, w.run(time.Minute), "PodNotFailedOver", name)
		for e := range w.reported {
			if e.Reason == "PodNotFailedOver" {
				require.Contains(t, e.Message, c.has, name)
				require.NotContains(t, e.Message, c.lacks, name)
			}
		}
	}
}
