package remote

import "github.com/prometheus/client_golang/prometheus"

// Metrics holds the metrics of the shared volumes that a process owns or mounts. It is a
// prometheus.Collector.
type Metrics struct {
	clients, lockWaits, orphans, connected   *prometheus.GaugeVec
	takeovers, fenced, retries, writesBehind *prometheus.CounterVec

	granted                                *prometheus.GaugeVec
	hits, requests, recalls, expiredLeases *prometheus.CounterVec
	conflicts                              *prometheus.CounterVec
}

// NewMetrics returns Metrics without any series.
func NewMetrics() *Metrics {
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_shared_" + name, Help: help}, []string{"volume"})
	}
	counter := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_shared_" + name, Help: help}, []string{"volume"})
	}
	return &Metrics{
		clients:      gauge("clients", "Mounts of a shared volume. Only its owner reports it."),
		lockWaits:    gauge("lock_waits", "Requests that wait at the owner for a file lock."),
		orphans:      gauge("orphans", "Deleted files whose space is not free yet, because a client may have them open."),
		connected:    gauge("connected", "1 while a pod's sidecar is connected to the owner of a shared volume, otherwise 0."),
		takeovers:    counter("takeovers_total", "Times that this process has become the owner of a shared volume."),
		fenced:       counter("fenced_total", "Clients on lost nodes that the owner has ended."),
		retries:      counter("retries_total", "Requests that a sidecar has sent again because its connection to the owner ended."),
		writesBehind: counter("writes_behind_total", "Writes that returned before the owner had committed them."),

		granted:       gauge("granted_inodes", "Inodes whose metadata a client may cache. Only the owner reports it."),
		hits:          counter("cache_hits_total", "Requests that a sidecar has served from its cache of metadata."),
		requests:      counter("requests_total", "Requests that a sidecar has sent to the owner, without retries and renewals."),
		recalls:       counter("recalls_total", "Inodes that the owner has told a client to drop from its cache."),
		expiredLeases: counter("expired_leases_total", "Times that requests have waited for the lease of an unresponsive client to expire."),

		conflicts: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_shared_conflicts_total",
			Help: "Calls that the owner has refused because of how another pod uses a file. The kind open only refuses maps."},
			[]string{"volume", "kind"}),
	}
}

func (m *Metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.clients, m.lockWaits, m.orphans, m.connected, m.takeovers, m.fenced, m.retries, m.writesBehind,
		m.granted, m.hits, m.requests, m.recalls, m.expiredLeases, m.conflicts}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all() {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all() {
		c.Collect(ch)
	}
}

// VolumeMetrics are the series of one Server.
type VolumeMetrics struct {
	clients, lockWaits, orphans, granted prometheus.Gauge
	fenced, recalls, expiredLeases       prometheus.Counter
	conflicts                            *prometheus.CounterVec // by kind
}

// Own counts a takeover and returns the series for the volume's Server. release removes the gauges.
func (m *Metrics) Own(volume string) (_ *VolumeMetrics, release func()) {
	m.takeovers.WithLabelValues(volume).Inc()
	v := &VolumeMetrics{clients: m.clients.WithLabelValues(volume), lockWaits: m.lockWaits.WithLabelValues(volume),
		orphans: m.orphans.WithLabelValues(volume), fenced: m.fenced.WithLabelValues(volume), granted: m.granted.WithLabelValues(volume),
		recalls: m.recalls.WithLabelValues(volume), expiredLeases: m.expiredLeases.WithLabelValues(volume),
		conflicts: m.conflicts.MustCurryWith(prometheus.Labels{"volume": volume})}
	return v, func() {
		for _, gauge := range []*prometheus.GaugeVec{m.clients, m.lockWaits, m.orphans, m.granted} {
			gauge.DeleteLabelValues(volume)
		}
	}
}

func (v *VolumeMetrics) observe(clients, orphans, granted int) {
	v.granted.Set(float64(granted))
	v.clients.Set(float64(clients))
	v.orphans.Set(float64(orphans))
}
