package sidecar

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/cpulimit"
	"github.com/remora-storage/remora/volume/health"
)

// reportHealth periodically sends the health of this process's replicas to the node plugin, until
// ctx is canceled.
func (s *sidecar) reportHealth(ctx context.Context) {
	cpu := cpulimit.New(os.DirFS("/"))
	for backoff.Sleep(ctx, health.Every) {
		throttled := cpu.Sample(time.Now())
		s.trace.SetThrottled(throttled)
		if s.cluster.HasView() {
			report := s.health()
			report.Throttled = throttled
			limited, cancel := context.WithTimeout(ctx, health.Every)
			_ = s.cluster.Report(limited, report) // if the plugin is unavailable, a later report reaches it
			cancel()
		}
	}
}

// health returns the host's health report, completed with the usage and the log shipping state of the
// pod's own volumes.
func (s *sidecar) health() health.Process {
	p := s.reporter.Health()
	p.Background, _ = s.background.Totals()
	p.Remote = map[string]health.Usage{}
	for _, v := range s.remotes {
		p.Remote[v.binding.Name()] = v.usage()
	}
	for _, stall := range s.blocked() {
		p.Blocked = append(p.Blocked, stall.Blocked)
	}
	for i := range p.Replicas {
		r := &p.Replicas[i]
		if found := r.Obstacles; found != nil && s.saturatesDisk() {
			found.Disks = slices.DeleteFunc(found.Disks, func(d health.SlowDisk) bool { return d.Node == s.cfg.Node })
		}
		r.Recalled, r.Independent = s.backup.Recalled(r.Volume, r.ID), s.backup.Independent(r.Volume, r.ID)
		r.Download, r.BucketScrub = s.backup.Download(r.Volume, r.ID), s.backup.BucketScrub(r.Volume)
	}
	for _, v := range s.owned() {
		st, usage, log := v.status(), v.usage(), v.backup.LogHealth()
		for i := range p.Replicas {
			if r := &p.Replicas[i]; r.Volume == st.Volume {
				r.Used, r.Usage, r.Log, r.Size = st.Used, usage, log, v.growth.size.Load()
				r.Settings = v.settings.Load()
			}
		}
	}
	return p
}
