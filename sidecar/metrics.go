package sidecar

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/membudget"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/host"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/telemetry"
)

// Metrics returns the collectors that Run registers in addition to those of package telemetry. They
// can only be described, not collected; docs/reference/metrics.md is generated from the descriptions.
func Metrics() []prometheus.Collector {
	return []prometheus.Collector{(*disks.Set)(nil), (*host.Reporter)(nil), spaceMetrics{}, usageMetrics{}, newBlockMetrics(nil),
		limitMetrics{}, blockedMetrics{}, disks.NewSyncHistogram(), (*transport.Transport)(nil), remote.NewMetrics(),
		membudget.New(0)}
}

var (
	volumeSize = prometheus.NewDesc("remora_volume_size_bytes",
		"Capacity of the volume. Writes beyond this size fail with ENOSPC.", []string{"volume"}, nil)
	volumeUsed = prometheus.NewDesc("remora_volume_used_bytes",
		"Bytes of data stored in the volume.", []string{"volume"}, nil)
)

// spaceMetrics is a prometheus.Collector for the capacity and usage of the pod's own volumes.
type spaceMetrics struct{ s *sidecar }

// Describe implements prometheus.Collector.
func (spaceMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- volumeSize; ch <- volumeUsed }

// Collect sends the capacity and usage of each mounted volume.
func (c spaceMetrics) Collect(ch chan<- prometheus.Metric) {
	for _, v := range c.s.owned() {
		if st := v.status(); st.State == status.Mounted {
			ch <- prometheus.MustNewConstMetric(volumeSize, prometheus.GaugeValue, float64(st.Size), st.Volume)
			ch <- prometheus.MustNewConstMetric(volumeUsed, prometheus.GaugeValue, float64(st.Used), st.Volume)
		}
	}
}

func describeUsage(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("remora_volume_filesystem_"+name, help, []string{"volume"}, nil)
}

var (
	usageBytes = describeUsage("size_bytes",
		"Used plus available bytes of the volume's file system, for both filesystem and block volumes.")
	usageUsedBytes  = describeUsage("used_bytes", "Bytes in use, as df shows them to the application.")
	usageInodes     = describeUsage("inodes", "Maximum number of files and directories.")
	usageUsedInodes = describeUsage("used_inodes", "Number of files and directories.")
)

// usageMetrics is a prometheus.Collector of the usage of the pod's volumes.
type usageMetrics struct{ s *sidecar }

// Describe implements prometheus.Collector.
func (usageMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{usageBytes, usageUsedBytes, usageInodes, usageUsedInodes} {
		ch <- d
	}
}

// Collect sends the file system usage of each mounted volume whose usage is known. The owner reports
// that of a remote mount, except for a block-backed volume, whose file system it does not see.
func (m usageMetrics) Collect(ch chan<- prometheus.Metric) {
	remoteDisks := slices.DeleteFunc(slices.Clone(m.s.remotes), func(v *volume) bool { return v.spec.FSType == "" })
	for _, v := range append(m.s.owned(), remoteDisks...) {
		u, st := v.usage(), v.status()
		if u.Bytes == 0 || st.State != status.Mounted {
			continue
		}
		for d, n := range map[*prometheus.Desc]uint64{
			usageBytes: u.Bytes, usageUsedBytes: u.UsedBytes, usageInodes: u.Inodes, usageUsedInodes: u.UsedInodes,
		} {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), st.Volume)
		}
	}
}

// blockMetrics is a prometheus.Collector for the pod's block volumes. Their reads, writes and
// flushes are not counted here, but in the metrics of ordinary file operations.
type blockMetrics struct {
	s         *sidecar
	duration  *prometheus.HistogramVec
	discarded *prometheus.Desc
}

func newBlockMetrics(s *sidecar) *blockMetrics {
	return &blockMetrics{s: s,
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "remora_volume_block_operation_duration_seconds",
			Help: "Time to format, mount (or grow), freeze, thaw, sync or unmount a block volume; " +
				"outcome is ok or the failure reason.",
			Buckets: []float64{.01, .1, 1, 10, 60, 600},
		}, []string{"volume", "operation", "outcome"}),
		discarded: prometheus.NewDesc("remora_volume_discarded_bytes_total",
			"Bytes of a block volume that discards (TRIM) have freed on the nodes' disks.", []string{"volume"}, nil),
	}
}

// begin starts the span block.OPERATION. The returned function ends the span and records the
// duration.
func (m *blockMetrics) begin(ctx context.Context, volume string, op block.Op) (end func(error)) {
	_, span := m.s.trace.Start(ctx, "block."+string(op), trace.WithAttributes(telemetry.VolumeKey.String(volume)))
	start := time.Now()
	return func(err error) {
		outcome := "ok"
		if err != nil {
			outcome = string(block.AsError(err).Reason)
			span.SetAttributes(semconv.ErrorTypeKey.String(outcome))
		}
		m.duration.WithLabelValues(volume, string(op), outcome).Observe(time.Since(start).Seconds())
		telemetry.End(span, err)
	}
}

// Describe implements prometheus.Collector.
func (m *blockMetrics) Describe(ch chan<- *prometheus.Desc) {
	m.duration.Describe(ch)
	ch <- m.discarded
}

// Collect implements prometheus.Collector.
func (m *blockMetrics) Collect(ch chan<- prometheus.Metric) {
	m.duration.Collect(ch)
	for _, v := range m.s.volumes {
		if b := v.blockStatus(); b != nil {
			ch <- prometheus.MustNewConstMetric(m.discarded, prometheus.CounterValue, float64(b.Discarded),
				v.status().Volume)
		}
	}
}
