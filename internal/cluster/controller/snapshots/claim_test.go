package snapshots

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

func TestASnapshotOfANewStandbyIsRefused(t *testing.T) {
	o := new(v1alpha1.VolumeObject)
	o.Namespace, o.Name, o.Spec.Claim = "shop", "pvc-1", "data"
	o.Status.Standby.Role = v1alpha1.SiteImporting
	p := pods{runner: new(runner), namespace: "shop"}
	p.State = func() *rules.State { return &rules.State{Volumes: []*v1alpha1.VolumeObject{o}} }

	_, _, err := p.chooseClaims(t.Context(), v1alpha1.SnapshotSpec{Claim: "data"})
	require.ErrorContains(t, err, "fix: take the snapshot at the active site")
	require.NotErrorAs(t, err, new(transientError))

	_, _, err = p.chooseClaims(t.Context(), v1alpha1.SnapshotSpec{Claim: "logs"})
	require.ErrorAs(t, err, new(transientError), "another claim may still be bound")
}
