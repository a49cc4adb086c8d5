package sidecar

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/block"
	"github.com/remora-storage/remora/sidecar/status"
)

// blockMetrics is a prometheus.Collector of the pod's block volumes. Their reads, writes and flushes are counted
// as those of any file.
type blockMetrics struct {
	s         *sidecar
	duration  *prometheus.HistogramVec
	discarded *prometheus.Desc
}

func newBlockMetrics(s *sidecar) *blockMetrics {
	return &blockMetrics{s: s,
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "remora_volume_block_operation_duration_seconds",
			Help:    "Time to format, mount, freeze, thaw or unmount a block volume; outcome is ok or the reason.",
			Buckets: []float64{.01, .1, 1, 10, 60, 600},
		}, []string{"volume", "operation", "outcome"}),
		discarded: prometheus.NewDesc("remora_volume_discarded_bytes_total",
			"Content of a block volume that trims have given back to the nodes' disks.", []string{"volume"}, nil),
	}
}

// begin starts the span block.OPERATION.
func (m *blockMetrics) begin(volume string, op block.Op) (end func(error)) {
	span, start := m.s.trace.Call("block."+string(op), ""), time.Now()
	span.Set("remora.volume", volume)
	return func(err error) {
		outcome := "ok"
		if err != nil {
			outcome = string(block.AsError(err).Reason)
			span.Set("error.type", outcome)
		}
		m.duration.WithLabelValues(volume, string(op), outcome).Observe(time.Since(start).Seconds())
		span.End(err != nil)
	}
}

// Describe sends every description.
func (m *blockMetrics) Describe(ch chan<- *prometheus.Desc) {
	m.duration.Describe(ch)
	ch <- m.discarded
}

// Collect sends a snapshot of every metric.
func (m *blockMetrics) Collect(ch chan<- prometheus.Metric) {
	m.duration.Collect(ch)
	for _, v := range m.s.volumes {
		if b := v.blockStatus(); b != nil {
			ch <- prometheus.MustNewConstMetric(m.discarded, prometheus.CounterValue, float64(b.Discarded),
				v.status().Volume)
		}
	}
}

func (v *volume) blockStatus() *status.Block {
	d := v.device.Load()
	if d == nil {
		return nil
	}
	return &status.Block{FSType: v.spec.FSType, Discarded: d.Discarded()}
}
