package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

func TestEventsOfADownload(t *testing.T) {
	w := newWorld(t)
	var events []kube.Event
	w.s.cfg.Event = func(e kube.Event) { events = append(events, e) }
	h := w.s.PodHandler(owner, nil)
	send := func(d report.Download) []kube.Event {
		events = nil
		h.Report(health.Process{Replicas: []health.Replica{{Volume: "data-db-0", ID: here, Download: &d}}})
		return events
	}
	d := report.Download{Total: 1000 << 20, FromBucket: true, Rate: 20 << 20, ETASeconds: 50}
	for d.Remaining = d.Total; d.Remaining > 0; d.Remaining -= 10 << 20 {
		if send(d); d.Remaining%(100<<20) != 0 {
			require.Empty(t, events)
			continue
		}
		require.Len(t, events, 1, "one event for each tenth")
		require.Equal(t, "Downloading", events[0].Reason)
		require.Contains(t, events[0].Message, "of 1000 MiB at 20.0 MiB/s, 50s left")
	}

	d.ETASeconds, d.Problem = 0, report.DownloadBucketSlow
	require.Equal(t, "DownloadSlow", send(d)[0].Reason)

	d.Problem, d.Error = report.DownloadBucketFailing, "connection refused"
	require.Equal(t, "DownloadFailed", send(d)[0].Reason)
	require.Contains(t, events[0].Message, d.Error)
	d.Error = "" // the node's report is not confined to the tenant
	require.Equal(t, &d, w.s.Health().Replicas["uid-db-0/"+here].Download)
}
