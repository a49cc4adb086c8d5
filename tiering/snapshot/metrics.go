package snapshot

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/roster"
)

var (
	waitingDesc = prometheus.NewDesc("remora_bucket_snapshots_waiting",
		"Number of snapshots on the local disk that are waiting for upload to the bucket (at most 4).",
		[]string{"volume"}, nil)
	frozenDesc = prometheus.NewDesc("remora_bucket_frozen_bytes",
		"Bytes of overwritten or deleted data kept on the local disk for snapshots waiting for upload.",
		[]string{"volume"}, nil)
	abortedDesc = prometheus.NewDesc("remora_bucket_snapshots_given_up_total",
		"Number of snapshots that were aborted or deleted before their upload completed.", []string{"volume"}, nil)
	limitDesc = prometheus.NewDesc("remora_bucket_limit_usage_ratio",
		"Fraction of a size limit (manifest, packs or catalog) that the volume used in the latest upload of this "+
			"process. Above 1, snapshots and eviction stop.", []string{"volume", "limit"}, nil)
)

// Queues holds the snapshot queues of a process by volume name. It implements prometheus.Collector.
// A volume has two queues while its replica changes disks.
type Queues struct{ byVolume roster.Roster[*Queue] }

// Add registers a queue. The returned function runs the queue and unregisters it afterwards.
func (qs *Queues) Add(volume string, q *Queue) (run func(context.Context)) {
	remove := qs.byVolume.Add(volume, q)
	return func(ctx context.Context) {
		defer remove()
		q.Run(ctx)
	}
}

// Get returns the oldest queue of a volume, or nil.
func (qs *Queues) Get(volume string) *Queue { return qs.byVolume.Find(volume, nil) }

// Describe implements prometheus.Collector.
func (*Queues) Describe(to chan<- *prometheus.Desc) {
	to <- waitingDesc
	to <- frozenDesc
	to <- abortedDesc
	to <- limitDesc
}

// Collect implements prometheus.Collector.
func (qs *Queues) Collect(to chan<- prometheus.Metric) {
	for volume, q := range qs.byVolume.Oldest() {
		if s := q.cfg.Replica.Store(); s != nil {
			to <- prometheus.MustNewConstMetric(waitingDesc, prometheus.GaugeValue, float64(len(s.Freezer.Frozen())), volume)
			to <- prometheus.MustNewConstMetric(frozenDesc, prometheus.GaugeValue, float64(s.Freezer.FrozenBytes()), volume)
		}
		for _, u := range q.limits.all() {
			to <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, u.Ratio(), volume, string(u.Limit))
		}
		q.mu.Lock()
		aborted := q.aborted
		q.mu.Unlock()
		to <- prometheus.MustNewConstMetric(abortedDesc, prometheus.CounterValue, float64(aborted), volume)
	}
}
