package cold

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/roster"
)

var (
	contentDesc = prometheus.NewDesc("remora_bucket_content_bytes",
		"Bytes of the local replica by state: resident on disk, evicted, or absent until a lazy restore fetches them.",
		[]string{"volume", "state"}, nil)
	fetchesDesc = prometheus.NewDesc("remora_bucket_fetches_total",
		"Number of times that an application, an upload or a peer waited for data from the bucket.",
		[]string{"volume"}, nil)
	failuresDesc = prometheus.NewDesc("remora_bucket_fetch_failures_total",
		"Number of failed fetches from the bucket. The application gets EIO unless another replica has the data.",
		[]string{"volume"}, nil)
	readsDesc = prometheus.NewDesc("remora_bucket_reads_total",
		"Number of reads of file data, for a volume that evicts or is being restored lazily.",
		[]string{"volume"}, nil)
	hitRatioDesc = prometheus.NewDesc("remora_bucket_read_hit_ratio",
		"Share of the reads in the last 5 minutes that did not wait for the bucket. Absent if there were no reads.",
		[]string{"volume"}, nil)
)

// Tiers holds the running tiers of a process by volume name. It implements prometheus.Collector.
// A volume has two tiers while its replica changes disks.
type Tiers struct{ byVolume roster.Roster[*Tier] }

// Add registers t until its Run method returns, and returns t.
func (ts *Tiers) Add(volume string, t *Tier) *Tier {
	t.ended = ts.byVolume.Add(volume, t)
	return t
}

// Get returns the oldest tier of a volume, or nil.
func (ts *Tiers) Get(volume string) *Tier { return ts.byVolume.Find(volume, nil) }

// Of returns the tier of one replica of a volume, or nil.
func (ts *Tiers) Of(volume, replica string) *Tier {
	return ts.byVolume.Find(volume, func(t *Tier) bool { return t.cfg.ID == replica })
}

// Describe implements prometheus.Collector.
func (*Tiers) Describe(to chan<- *prometheus.Desc) {
	to <- contentDesc
	to <- fetchesDesc
	to <- failuresDesc
	to <- readsDesc
	to <- hitRatioDesc
}

// Collect implements prometheus.Collector.
func (ts *Tiers) Collect(to chan<- prometheus.Metric) {
	for volume, t := range ts.byVolume.Oldest() {
		st := t.Status()
		for state, n := range map[string]int64{"resident": st.Resident, "evicted": st.Evicted, "absent": st.Absent} {
			to <- prometheus.MustNewConstMetric(contentDesc, prometheus.GaugeValue, float64(n), volume, state)
		}
		to <- prometheus.MustNewConstMetric(fetchesDesc, prometheus.CounterValue, float64(st.Fetches), volume)
		to <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(st.Failures), volume)
		hits := t.Hits()
		to <- prometheus.MustNewConstMetric(readsDesc, prometheus.CounterValue, float64(hits.Total.All), volume)
		if rate, ok := hits.Recent.HitRate(); ok {
			to <- prometheus.MustNewConstMetric(hitRatioDesc, prometheus.GaugeValue, rate, volume)
		}
	}
}
