package sidecar

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/pace"
	"github.com/remora-storage/remora/sidecar/status"
)

const limitsInterval = 500 * time.Millisecond

// followLimits keeps the volume's I/O limits and its fair share current, until ctx is canceled.
// Shutdown lifts them, because a block volume must write back its dirty pages within the pod's grace
// period.
func (v *volume) followLimits(ctx context.Context) {
	defer v.limiter.Set(pace.Rates{})
	if v.s.cfg.Mode != ModeNode {
		v.limiter.Set(pace.Rates{Requests: v.spec.Limits.IOPS, Bytes: v.spec.Limits.Bandwidth.BytesPerSecond()})
		<-ctx.Done()
		return
	}
	shares := v.s.host.Shares(v.binding.Name())
	for {
		limits := v.s.cluster.Assigned(v.binding.Name()).Limits
		v.limiter.Set(pace.Rates{Requests: limits.IOPS, Bytes: limits.Bandwidth.BytesPerSecond(), Share: shares.Lowest(ctx)})
		if !backoff.Sleep(ctx, limitsInterval) {
			return
		}
	}
}

var (
	limitIOPS = prometheus.NewDesc("remora_volume_limit_iops",
		"The volume's limit of reads and changes per second. Absent without a limit.", []string{"volume"}, nil)
	limitBandwidth = prometheus.NewDesc("remora_volume_limit_bytes_per_second",
		"The volume's limit of bytes read and written. Absent without a limit.", []string{"volume"}, nil)
	fairShare = prometheus.NewDesc("remora_volume_fair_share_bytes_per_second",
		"The rate to which a saturated disk limits the volume's writes. Absent while no disk does.", []string{"volume"}, nil)
	smoothing = prometheus.NewDesc("remora_replica_smoothing",
		"1 while the replica writes in small pieces for the sake of other tenants on its disk. Absent otherwise.",
		[]string{"volume"}, nil)
	peerReadBytes = prometheus.NewDesc("remora_volume_peer_read_bytes_total",
		"Bytes that were read from other replicas, because the owner's disk was slow or busy.", []string{"volume"}, nil)
	backgroundBytes = prometheus.NewDesc("remora_background_bytes_total",
		"Bytes of background work, such as rebuilds, scrubs and snapshot uploads. Eviction and log shipping do not count.", nil, nil)
	backgroundWait = prometheus.NewDesc("remora_background_wait_seconds_total",
		"Time that rebuilds, scrubs and uploads have waited for the node's background budget.", nil, nil)
)

// limitMetrics is a prometheus.Collector for I/O limits, fair shares, peer reads and background work.
type limitMetrics struct{ s *sidecar }

// Describe implements prometheus.Collector.
func (limitMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{limitIOPS, limitBandwidth, fairShare, smoothing, peerReadBytes, backgroundBytes, backgroundWait} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m limitMetrics) Collect(ch chan<- prometheus.Metric) {
	bytes, waited := m.s.background.Totals()
	ch <- prometheus.MustNewConstMetric(backgroundBytes, prometheus.CounterValue, float64(bytes))
	ch <- prometheus.MustNewConstMetric(backgroundWait, prometheus.CounterValue, waited.Seconds())
	if m.s.cluster != nil {
		for _, v := range m.s.cluster.View().Volumes {
			if v.Smooth {
				ch <- prometheus.MustNewConstMetric(smoothing, prometheus.GaugeValue, 1, v.Name)
			}
		}
	}
	for _, v := range m.s.owned() {
		r, st := v.limiter.Rates(), v.status()
		if reader := v.reader.Load(); reader != nil && st.State == status.Mounted {
			ch <- prometheus.MustNewConstMetric(peerReadBytes, prometheus.CounterValue, float64(reader.PeerBytes()), st.Volume)
		}
		for d, rate := range map[*prometheus.Desc]int64{limitIOPS: r.Requests, limitBandwidth: r.Bytes, fairShare: r.Share} {
			if rate > 0 && st.State == status.Mounted {
				ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(rate), st.Volume)
			}
		}
	}
}

// suspendLimits lifts the I/O limits of a block volume until resume is called. Those of a remote
// mount are applied by its owner.
func (v *volume) suspendLimits() (resume func()) {
	if owner := v.remote.Load(); owner != nil {
		return owner.SuspendLimits()
	}
	return v.limiter.Suspend()
}
