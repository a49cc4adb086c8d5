package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

func TestARestoreIsBoundUnlessItsClassWaits(t *testing.T) {
	for policy, bound := range map[v1alpha1.RestorePolicy]bool{"": true, v1alpha1.RestoreLazy: true, v1alpha1.RestoreFull: false} {
		w := newWorld(t, 3)
		o := w.Volumes[0]
		class := v1alpha1.VolumeClassSpec{}
		class.Restore, class.Bucket.URL = policy, coldURL
		w.Classes = map[string]v1alpha1.VolumeClassSpec{o.Spec.Class: class}
		o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumePending, "shop/data-db-0"
		w.run(time.Second)
		require.Equal(t, bound, o.Status.Cold.Bound(), "restore: %q", policy)
	}
}

// TestSurvivorOfADownload destroys the node of the only voter, which leaves two learners.
func TestSurvivorOfADownload(t *testing.T) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	o.Status.RestoredFrom = "shop/data-db-9"
	for i := 1; i < 3; i++ {
		o.Status.Members[i].Role, o.Status.Members[i].Filled = v1alpha1.RoleLearner, false
	}
	delete(w.Nodes, "n1")
	survivor := func(complete string) (v1alpha1.Member, error) {
		for _, node := range []string{"n2", "n3"} {
			w.reports[node] = health.Replica{State: status.Syncing, Complete: node == complete}
		}
		w.run(time.Second)
		return w.Survivor(o)
	}
	_, err := survivor("")
	require.ErrorIs(t, err, ErrOnlyIncomplete)
	require.Contains(t, w.QuorumFix(o), `restored from "shop/data-db-9"`)
	require.NotContains(t, w.QuorumFix(o), "kubectl remora accept-loss")

	m, err := survivor("n3")
	require.NoError(t, err)
	require.Equal(t, "n3", m.Node)
}

func TestWhichDownloadIsShown(t *testing.T) {
	w := newWorld(t, 3)
	show := func(node string, d *report.Download) string {
		r := replica(status.InSync)
		r.Download = d
		w.reports[node] = r
		w.run(time.Second)
		_, node = w.Download(w.Volumes[0])
		return node
	}
	require.Empty(t, show("n1", nil))
	require.Equal(t, "n1", show("n1", &report.Download{}))
	require.Equal(t, "n2", show("n2", &report.Download{FromBucket: true, Problem: report.DownloadBucketSlow}))
	require.Equal(t, "n3", show("n3", &report.Download{Problem: report.DownloadDiskFull}))
}
