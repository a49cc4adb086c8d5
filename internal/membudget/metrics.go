package membudget

import "github.com/prometheus/client_golang/prometheus"

var (
	budgetBytes = prometheus.NewDesc("remora_memory_budget_bytes",
		"Memory that the volumes of this process share, derived from its cgroup's limit.", nil, nil)
	poolBytes = prometheus.NewDesc("remora_memory_pool_size_bytes",
		"Part of the memory budget for log records, decoded metadata (caches) or blocks of metadata (tables).",
		[]string{"pool"}, nil)
	usedBytes = prometheus.NewDesc("remora_memory_pool_used_bytes",
		"Memory in use in a pool. Near the pool's size, writers wait (records) or caches evict.",
		[]string{"pool"}, nil)
)

// Describe implements prometheus.Collector.
func (b *Budget) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(b, ch) }

// Collect implements prometheus.Collector.
func (b *Budget) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(budgetBytes, prometheus.GaugeValue, float64(b.limit.Load()))
	for k := range kinds {
		ch <- prometheus.MustNewConstMetric(poolBytes, prometheus.GaugeValue, float64(b.Size(k)), k.String())
		ch <- prometheus.MustNewConstMetric(usedBytes, prometheus.GaugeValue, float64(b.pools[k].used.Load()), k.String())
	}
}
