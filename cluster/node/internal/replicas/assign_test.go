package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
)

func TestAnOnlyReplicaIsReportedMissing(t *testing.T) {
	for disk, want := range map[string]string{"disk-0": "", "disk-1": status.Missing, "local-0": ""} {
		w := newWorld(t)
		w.Change(func(v *v1alpha1.Volume) {
			v.Members, v.Nodes, v.Replicas, v.Grouped = v.Members[:1], nil, 1, false
			v.Members[0].Disk = disk
		})
		require.Empty(t, w.kept())
		require.Equal(t, want, w.s.Health().Replicas["uid-db-0/"+here].State, disk)
	}
}
