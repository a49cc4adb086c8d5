package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestAKeeperServesBothReplicasOfAChangeOfDisks(t *testing.T) {
	w, next := newWorld(t), volumetest.Replica("n7")
	join := func(directory string) error {
		keeper := w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"})
		v, err := keeper.Get(t.Context(), "data-db-0")
		require.NoError(t, err)
		v = v.Clone()
		volume.Join(&v, v1alpha1.Member{Replica: next, Node: "n1", Disk: directory})
		_, err = keeper.Update(t.Context(), v)
		return err
	}
	w.Change(func(v *v1alpha1.Volume) { volume.ChangeDisk(v, "n1") })
	require.Equal(t, []string{"disk-0", "disk-7"}, w.kept())
	require.Error(t, join("disk-0"))
	require.NoError(t, join("disk-7"))

	require.Equal(t, []string{"disk-0"}, w.kept(), "the voter is served although the new replica is missing")
	require.Equal(t, status.Missing, w.s.Health().Replicas["uid-db-0/"+next].State)
	w.disks["disk-7"] = []string{next}
	require.Equal(t, []string{"disk-0", "disk-7"}, w.kept())
	require.Equal(t, "disk-0", w.s.Disk(w.Object), "a pod would get the voter")

	w.Change(func(v *v1alpha1.Volume) {
		volume.Announce(v, 1000, []string{next, volumetest.Replica("n2"), volumetest.Replica("n3")}, nil)
	})
	require.Equal(t, []string{"disk-7"}, w.kept())
	require.Contains(t, w.disks, "disk-0", "the garbage is not due for deletion yet")
}

func TestAPodCancelsAChangeOfDisks(t *testing.T) {
	w := newWorld(t)
	w.Change(func(v *v1alpha1.Volume) { volume.ChangeDisk(v, "n1") })
	w.disks["disk-7"] = []string{}
	require.Len(t, w.kept(), 2)
	w.Change(func(v *v1alpha1.Volume) {
		volume.Acquire(v, volume.Owner{Pod: "db-0", UID: "db-0", Node: "n1"}, "disk-0", nil)
	})
	w.pods = []Pod{owner}
	require.Empty(t, w.kept())
	require.Equal(t, v1alpha1.RoleVoter, w.Object.Status.Members[0].Role)
	require.NotContains(t, w.disks, "disk-7", "no replica has joined there")
}
