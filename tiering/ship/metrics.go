package ship

import "github.com/prometheus/client_golang/prometheus"

var (
	lagDesc = prometheus.NewDesc("remora_bucket_log_lag_seconds",
		"Time since the shipped log had everything: at most so much work goes with all nodes.",
		[]string{"volume"}, nil)
	queuedDesc = prometheus.NewDesc("remora_bucket_log_queued_bytes",
		"Records and segments that wait in memory for the bucket. At 64 MiB a gap begins.",
		[]string{"volume"}, nil)
	gapsDesc = prometheus.NewDesc("remora_bucket_log_gaps_total",
		"Gaps in the shipped log, without the one at the sidecar's start.", []string{"volume"}, nil)
)

// Collector is a prometheus.Collector of the shippers that it returns, by volume.
type Collector func() map[string]*Shipper

// Describe implements prometheus.Collector.
func (Collector) Describe(to chan<- *prometheus.Desc) {
	to <- lagDesc
	to <- queuedDesc
	to <- gapsDesc
}

// Collect implements prometheus.Collector.
func (c Collector) Collect(to chan<- prometheus.Metric) {
	for volume, s := range c() {
		st := s.Status()
		to <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, st.Lag.Seconds(), volume)
		to <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(st.Queued), volume)
		to <- prometheus.MustNewConstMetric(gapsDesc, prometheus.CounterValue, float64(st.Gaps), volume)
	}
}
