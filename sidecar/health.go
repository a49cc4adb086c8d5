package sidecar

import (
	"context"
	"time"

	"github.com/remora-storage/remora/volume/health"
)

// isolatedAfter is for how long a sidecar tries its keepers before it says that it reaches none.
const isolatedAfter = 4 * time.Second

// newestFormat stands for all formats on disk and wire together. Who raises it writes nothing new before
// status.format of the Volume has it.
const newestFormat = 1

// reportHealth tells the node plugin of the replicas here until ctx ends.
func (s *sidecar) reportHealth(ctx context.Context) {
	for pause(ctx, health.Every) == nil {
		if s.host.cluster.watched.Load() {
			limited, cancel := context.WithTimeout(ctx, health.Every)
			_ = s.host.cluster.Report(limited, s.health()) // a plugin that is away gets the next
			cancel()
		}
	}
}

func (s *sidecar) health() health.Process {
	h := s.host
	p := health.Process{Silent: map[string]time.Duration{}}
	used, logs := map[string]uint64{}, map[string]*health.Log{}
	usage := map[string]health.Usage{}
	for _, v := range s.volumes {
		st := v.status()
		used[st.Volume], usage[st.Volume] = st.Used, v.usage()
		if l := v.shipStatus(); l != nil {
			logs[st.Volume] = &health.Log{Since: max(l.Since.Unix()+1, 0), Until: max(l.Until.Unix(), 0),
				Gap: l.Gap != "", Failing: l.Error != "" || s.snapshots.refused != nil}
		}
	}
	for _, r := range h.list() {
		st := r.status()
		p.Replicas = append(p.Replicas,
			health.Replica{Hosted: h.describe(r, st), Behind: st.Behind, Used: used[r.volume], Usage: usage[r.volume],
				Format: newestFormat, Verdict: r.verdict.Load(), Log: logs[r.volume]})
	}
	if net := h.transport(); net != nil {
		for node := range h.cluster.view.Load().Keepers {
			p.Silent[node] = net.Silence(node)
		}
		if err := net.Isolated(isolatedAfter); err != nil {
			p.Isolated = err.Error()
		}
	}
	return p
}
