package rules

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// newRemoteWorld has the pod db-0 on n4, with a remote mount of a volume on n1 to n3.
func newRemoteWorld(t *testing.T) (*world, *v1alpha1.VolumeObject) {
	w := newWorld(t, 5)
	o := w.Volumes[0]
	w.Pods[0].Spec.NodeName = "n4"
	v := o.Volume()
	volume.AcquireRemotely(&v, volume.Owner{Pod: "db-0", UID: "db-0", Node: "n4"}, "{}")
	volume.Store(o, v, w.Now)
	require.Empty(t, w.run(3*time.Minute))
	require.Equal(t, []string{"n1", "n2", "n3"}, o.Status.Nodes)
	require.Equal(t, "n4", o.Status.Summary.Node)
	return w, o
}

func TestAPodWithARemoteMountFailsOver(t *testing.T) {
	w, o := newRemoteWorld(t)
	w.switchOff("n4")
	w.unheard = "n4"
	require.Contains(t, w.run(2*time.Minute), "PodFailedOver")
	require.Equal(t, []string{"n4"}, o.Status.Avoid, "also after the pod is gone")
	require.True(t, volume.FailingOver(o))
}

func TestARemoteMountOutlivesItsPodUntilItsDiskIsWrittenBack(t *testing.T) {
	for name, end := range map[string]func(*world, *v1alpha1.VolumeObject){
		"the disk is unmounted": func(_ *world, o *v1alpha1.VolumeObject) { volume.SetMountedBy(o, "") },
		"the node is deleted":   func(w *world, _ *v1alpha1.VolumeObject) { delete(w.Nodes, "n4") },
	} {
		t.Run(name, func(t *testing.T) {
			w, o := newRemoteWorld(t)
			volume.SetMountedBy(o, "db-0")
			w.Pods = nil
			w.run(time.Minute)
			require.Len(t, o.Status.Clients, 1)
			end(w, o)
			w.run(time.Minute)
			require.Empty(t, o.Status.Clients)
		})
	}
}

func TestThePodOfARemoteMountDoesNotHoldTheOwnersReplica(t *testing.T) {
	w, o := newRemoteWorld(t)
	w.switchOff(o.Status.OwnerNode)
	reasons := w.run(time.Hour)
	require.False(t, slices.Contains(o.Status.Nodes, "n1"), "the replica is replaced")
	require.NotContains(t, reasons, "PodMoved")
	require.NotContains(t, reasons, "PodFailedOver")
}
