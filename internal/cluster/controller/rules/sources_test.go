package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

func TestAReaderFailsOverWithoutReplicas(t *testing.T) {
	w := newClaimWorld(t)
	w.Bound["shop/web"] = &v1alpha1.VolumeObject{Spec: v1alpha1.VolumeObjectSpec{ReadOnly: true}}
	w.Volumes[0].Status.OwnerPod, w.Volumes[0].Status.OwnerUID = "", ""
	w.stale["n1"], w.off["n1"] = true, w.Now
	require.Contains(t, w.run(time.Minute), "PodFailedOver")
}

func TestASourceIsReleasedOnlyOnTheReportsOfAllReplicas(t *testing.T) {
	independent, syncing := replica(status.InSync), replica(status.Syncing)
	independent.Independent, syncing.Independent = true, true
	for name, c := range map[string]struct {
		first    health.Replica // the report of the replica that was restored
		off      bool
		released bool
	}{
		"downloading":            {first: replica(status.Syncing)},
		"evicted to the source":  {first: replica(status.InSync)},
		"empty, before its fill": {first: syncing},
		"no report":              {first: independent, off: true},
		"done":                   {first: independent, released: true},
	} {
		w := newWorld(t, 3)
		st := &w.Volumes[0].Status
		st.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, ID: "source", Number: 1}
		w.reports = map[string]health.Replica{"n1": c.first, "n2": independent, "n3": independent}
		if c.off {
			w.off["n1"] = w.Now
		}
		w.run(10 * time.Second)
		require.Equal(t, c.released, st.Independent, name)
		require.Equal(t, c.released, len(w.Needs().Snapshots) == 0, name)
	}
}

func TestTheSourceOfALostFirstReplicaIsUnpinned(t *testing.T) {
	w := newColdWorld(t)
	o := w.Volumes[0]
	o.Status.RestoredFrom = "@monday"
	independent := replica(status.InSync)
	independent.Independent = true
	w.reports["n2"], w.reports["n3"] = independent, independent
	w.run(time.Second)
	require.Empty(t, o.Status.Cold.Unpin)
	o.Status.Members[0].Lost = true
	w.run(time.Second)
	require.Equal(t, []string{o.ID()}, o.Status.Cold.Unpin)
}
