package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

func TestEventsOfABucketScrub(t *testing.T) {
	w := newWorld(t)
	var reasons []string
	w.s.cfg.Event = func(e kube.Event) { reasons = append(reasons, e.Reason) }
	h := w.s.PodHandler(owner, nil)
	send := func(s report.BucketScrub) []string {
		reasons = nil
		h.Report(health.Process{Replicas: []health.Replica{{Volume: "data-db-0", ID: here, BucketScrub: &s}}})
		return reasons
	}
	require.Empty(t, send(report.BucketScrub{}))
	require.Equal(t, []string{"PacksLost", "PacksRepaired"}, send(report.BucketScrub{Found: 1, Damaged: 1}))
	require.Empty(t, send(report.BucketScrub{Found: 1, Damaged: 1}))
	require.Equal(t, []string{"PacksLost"}, send(report.BucketScrub{Found: 2, Lost: 1}))
	require.Equal(t, []string{"PackRepairFailed"}, send(report.BucketScrub{Found: 2, Lost: 1, Irreparable: true}))
	require.Empty(t, send(report.BucketScrub{Lost: 1, Irreparable: true}))
	require.Equal(t, []string{"PacksRepaired"}, send(report.BucketScrub{}))
}
