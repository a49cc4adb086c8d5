package ship

import "github.com/prometheus/client_golang/prometheus"

var (
	lagDesc = prometheus.NewDesc("remora_bucket_log_lag_seconds",
		"Time since the shipped log was last complete, or since this process began to ship it if that is later. "+
			"Writes of this period can be lost if all nodes fail.",
		[]string{"volume"}, nil)
	shippedDesc = prometheus.NewDesc("remora_bucket_log_shipped_timestamp_seconds",
		"Unix time at which the shipped log was last complete, or 0 if this process has not completed it yet.",
		[]string{"volume"}, nil)
	queuedDesc = prometheus.NewDesc("remora_bucket_log_queued_bytes",
		"Bytes of log records and segments queued in memory for upload. At 64 MiB, records are dropped.",
		[]string{"volume"}, nil)
	gapsDesc = prometheus.NewDesc("remora_bucket_log_gaps_total",
		"Number of gaps in the shipped log, excluding the gap at sidecar startup.", []string{"volume"}, nil)
)

// Collector is a function that returns the shippers by volume name. It implements
// prometheus.Collector.
type Collector func() map[string]*Shipper

// Describe implements prometheus.Collector.
func (Collector) Describe(to chan<- *prometheus.Desc) {
	to <- lagDesc
	to <- shippedDesc
	to <- queuedDesc
	to <- gapsDesc
}

// Collect implements prometheus.Collector.
func (c Collector) Collect(to chan<- prometheus.Metric) {
	for volume, s := range c() {
		st := s.Status()
		to <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, st.Lag.Seconds(), volume)
		to <- prometheus.MustNewConstMetric(shippedDesc, prometheus.GaugeValue, float64(max(st.CaughtUp.Unix(), 0)), volume)
		to <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(st.Queued), volume)
		to <- prometheus.MustNewConstMetric(gapsDesc, prometheus.CounterValue, float64(st.Gaps), volume)
	}
}
