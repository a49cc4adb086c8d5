package node

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// metrics holds the plugin's Prometheus metrics.
type metrics struct {
	registry         *prometheus.Registry
	calls            *prometheus.HistogramVec
	pause            prometheus.Histogram
	asked            *prometheus.CounterVec
	aborted          prometheus.Counter
	remade           prometheus.Counter
	devicesLost      prometheus.Counter
	handovers        prometheus.Counter
	standIns         prometheus.Counter
	failedWriteBacks prometheus.Counter
	noQuota          prometheus.Counter
	eventsDropped    prometheus.Counter
	eventsLimited    prometheus.Counter
	saturated        *prometheus.CounterVec
}

// Metrics returns the registry of a plugin without pods, from which docs/reference/metrics.md is
// generated.
func Metrics() *prometheus.Registry {
	registry := newMetrics(&podTable{}, &spaceMonitor{cfg: &Config{}}).registry
	registry.MustRegister(diskMetrics{})
	return registry
}

func newMetrics(pods *podTable, disk *spaceMonitor) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "remora_node_" + name, Help: help})
	}
	m := &metrics{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "remora_node_csi_call_duration_seconds",
			Help: "Duration of CSI calls from the kubelet, by method and gRPC code.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 15)}, []string{"method", "code"}),
		pause: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "remora_node_unserved_seconds",
			Help: "Time from the exit of a sidecar until the next sidecar served its mount.", Buckets: prometheus.ExponentialBuckets(0.01, 2, 17)}),
		asked: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_node_sidecar_requests_total",
			Help: "Requests from sidecars to the node plugin, by operation."}, []string{"op"}),
		aborted: counter("aborted_mounts_total",
			"Mounts aborted because no sidecar served them for --hang-budget. Applications get I/O errors."),
		remade: counter("remade_mounts_total",
			"Volumes remounted after their FUSE connection closed. Containers that started earlier keep the dead mount."),
		devicesLost: counter("lost_devices_total", "Pods that must be recreated because a raw device has failed for good."),
		handovers: counter("handovers_total",
			"Same-node claims that another pod on the node took over when their owner ended."),
		standIns: counter("stand_ins_total", "Sidecars that the node plugin started to write back the dirty pages of a pod that had ended."),
		failedWriteBacks: counter("failed_write_backs_total",
			"Volumes that were closed before their write-back ended. Unsynced data may be lost."),
		noQuota: counter("unlimited_directories_total",
			"Disk directories set up without a size limit because the file system has no project quotas."),
		eventsDropped: counter("events_dropped_total", "Kubernetes events that could not be written."),
		eventsLimited: counter("events_limited_total", "Kubernetes events that were skipped because their object had too many."),
		saturated: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_node_data_disk_saturated_seconds_total",
			Help: "Seconds in which a disk that several tenants used exceeded --sync-latency-target."}, []string{"path"}),
	}
	gauge := func(name, help string, count func(*serving) bool) prometheus.GaugeFunc {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "remora_node_" + name, Help: help}, func() float64 { return float64(pods.count(count)) })
	}
	space := func(name, help string, value func(diskSpace) int64) prometheus.GaugeFunc {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "remora_node_disk_" + name, Help: help}, func() float64 {
			r, _ := disk.measure() // zero if the disk is unavailable
			return float64(value(r))
		})
	}
	m.registry.MustRegister(m.calls, m.pause, m.asked, m.aborted, m.remade, m.handovers, m.noQuota, m.eventsDropped,
		m.eventsLimited, m.saturated, m.devicesLost, m.standIns, m.failedWriteBacks,
		gauge("mounts", "FUSE mounts of pods on this node.", func(*serving) bool { return true }),
		gauge("unserved_mounts", "Mounts whose sidecar has exited. Application I/O blocks until it restarts.",
			func(s *serving) bool { return s.served && !s.now && !s.aborted }),
		gauge("mounts_without_descriptor", "Mounts whose sidecar has not returned the FUSE descriptor since the "+
			"node plugin restarted. These mounts break if the sidecar exits.",
			func(s *serving) bool { return s.mount.Orphan() }),
		space("free_bytes", "Free space on the data disk (--root).", func(r diskSpace) int64 { return r.Free }),
		space("kept_free_bytes", "Space that volumes leave free on the data disk so that the kubelet does not "+
			"evict pods. 0 if the kubelet does not use that disk.", func(r diskSpace) int64 { return r.keep }),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func describeDisk(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("remora_node_data_disk_"+name, help, []string{"path"}, nil)
}

var (
	diskUsable    = describeDisk("usable", "1 if a disk for replicas is mounted and healthy, otherwise 0.")
	diskAvailable = describeDisk("available_bytes", "Space on a disk that volumes can still use.")
	diskCommitted = describeDisk("committed_bytes", "Total size of the replicas on a disk.")
)

// diskMetrics is a prometheus.Collector for the disks that get new replicas.
type diskMetrics struct{ disks *diskDirs }

// Describe implements prometheus.Collector.
func (diskMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- diskUsable
	ch <- diskAvailable
	ch <- diskCommitted
}

// Collect implements prometheus.Collector.
func (m diskMetrics) Collect(ch chan<- prometheus.Metric) {
	if m.disks == nil {
		return
	}
	for _, d := range m.disks.data.Report(m.disks.loads()) {
		usable := 0.0
		if d.Fault == "" {
			usable = 1
		}
		ch <- prometheus.MustNewConstMetric(diskUsable, prometheus.GaugeValue, usable, d.Path)
		ch <- prometheus.MustNewConstMetric(diskAvailable, prometheus.GaugeValue, float64(d.Free), d.Path)
		ch <- prometheus.MustNewConstMetric(diskCommitted, prometheus.GaugeValue, float64(d.Committed), d.Path)
	}
}
