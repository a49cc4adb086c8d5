package sidecar

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// stalls returns how long the writes of each local replica and remote mount have been waiting.
func (s *sidecar) stalls() []host.Stall {
	all := s.reporter.Stalls()
	for _, v := range s.remotes {
		if c, name := v.remote.Load(), v.binding.Name(); c != nil {
			waited, addresses := c.Disconnected()
			all = append(all, host.Stall{For: waited, Volume: name, Unreachable: s.host.NodesAt(name, addresses)})
		}
	}
	return all
}

func (s *sidecar) blocked() []host.Stall {
	return slices.DeleteFunc(s.stalls(), func(stall host.Stall) bool { return stall.For < health.BlockedAfter })
}

// saturatesDisk reports whether the reads of this process can explain a slow disk. They would slow down the
// disk of any other node too.
func (s *sidecar) saturatesDisk() bool {
	return slices.ContainsFunc(s.owned(), func(v *volume) bool {
		r := v.reader.Load()
		return r != nil && r.Saturates()
	})
}

// traceBlocked logs and traces the blocked volumes until ctx is canceled. The spans of their requests are
// exported only when those end.
func (s *sidecar) traceBlocked(ctx context.Context) {
	for backoff.Sleep(ctx, health.BlockedAfter) {
		for _, b := range s.blocked() {
			s.cfg.Logger.Warn("writes are blocked", "volume", b.Volume, "for", b.For.Round(time.Second), "unreachable", b.Unreachable)
			_, span := s.trace.Start(ctx, "volume.blocked", trace.WithTimestamp(time.Now().Add(-health.BlockedAfter)),
				trace.WithAttributes(telemetry.VolumeKey.String(b.Volume), attribute.StringSlice("remora.unreachable", b.Unreachable)))
			telemetry.End(span, errors.New("writes make no progress"))
		}
	}
}

var volumeBlocked = prometheus.NewDesc("remora_volume_blocked_seconds",
	"Time for which the volume's writes have made no progress, or its remote mount has had no owner. "+
		"Waits for free space and for a state transfer do not count.", []string{"volume"}, nil)

// blockedMetrics is a prometheus.Collector for the stalls.
type blockedMetrics struct{ s *sidecar }

// Describe implements prometheus.Collector.
func (blockedMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- volumeBlocked }

// Collect implements prometheus.Collector.
func (m blockedMetrics) Collect(ch chan<- prometheus.Metric) {
	longest := map[string]time.Duration{} // a process can have two replicas of a volume
	for _, stall := range m.s.stalls() {
		longest[stall.Volume] = max(longest[stall.Volume], stall.For)
	}
	for volume, d := range longest {
		ch <- prometheus.MustNewConstMetric(volumeBlocked, prometheus.GaugeValue, d.Seconds(), volume)
	}
}
