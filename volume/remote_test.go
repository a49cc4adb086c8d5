package volume_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func changed(o *v1alpha1.VolumeObject, change func(*v1alpha1.Volume)) *v1alpha1.VolumeObject {
	o = o.DeepCopy()
	v := o.Volume()
	change(&v)
	volume.Store(o, v, time.Time{})
	return o
}

func TestRemoteMountsAndEtcdRestores(t *testing.T) {
	local := volumetest.Ready("db-0", "n1", "n2", "n3")
	continued := changed(local, func(v *v1alpha1.Volume) {
		volume.ContinueRemotely(v, volume.Owner{Pod: v.OwnerPod, UID: v.OwnerUID, Node: "n1"}, "{}")
		v.OwnerNode = "n2"
	})
	next := changed(continued, func(v *v1alpha1.Volume) {
		volume.Acquire(v, volume.Owner{Pod: "db-0", UID: "next", Node: "n3"}, "disk-0", nil)
	})
	require.Equal(t, []string{"n1", "n1", "n3"}, []string{local.PodNode(), continued.PodNode(), next.PodNode()})
	require.False(t, next.KeeperOwned())
	require.Empty(t, next.Status.Clients)

	restored := local.DeepCopy()
	volume.Restore(restored, continued, time.Time{})
	require.True(t, restored.Status.Remote, "the running mount is remote")
	require.Equal(t, continued.Status.Clients, restored.Status.Clients)

	restored = continued.DeepCopy()
	volume.Restore(restored, next, time.Time{})
	require.True(t, restored.Status.Remote, "the pods come from the same backup")
	require.Equal(t, "n1", restored.PodNode())

	restored = continued.DeepCopy()
	volume.Restore(restored, changed(continued, func(v *v1alpha1.Volume) { v.Clients = nil }), time.Time{})
	require.Equal(t, "n1", restored.PodNode(), "the pod had ended, and the restore has brought it back")
}

func TestASidecarCannotMakeItsMountRemote(t *testing.T) {
	was := volumetest.Ready("db-0", "n1", "n2", "n3").Volume()
	now := was.Clone()
	now.Remote = true
	require.Error(t, volume.Permit(was, now, volume.Server{Node: "n1", Owner: true}))
}
