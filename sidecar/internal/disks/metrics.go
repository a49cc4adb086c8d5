package disks

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	diskRoom = prometheus.NewDesc("remora_disk_room_bytes",
		"Free disk space that volumes can still use before writes fail with ENOSPC.", []string{"disk"}, nil)
	diskKept = prometheus.NewDesc("remora_disk_kept_free_bytes",
		"Disk space that volumes leave unused: a reserve plus the node's pod eviction threshold.", []string{"disk"}, nil)
	diskFormat = prometheus.NewDesc("remora_disk_format",
		"Format version of the disk directory. Releases that know only format 1 cannot open format 2.", []string{"disk"}, nil)
)

// Describe implements prometheus.Collector.
func (*Set) Describe(ch chan<- *prometheus.Desc) { ch <- diskRoom; ch <- diskKept; ch <- diskFormat }

// Collect sends the format and the free and reserved space of each open disk directory.
func (d *Set) Collect(ch chan<- prometheus.Metric) {
	for _, o := range d.List() {
		if o.Disk == nil {
			continue
		}
		ch <- prometheus.MustNewConstMetric(diskFormat, prometheus.GaugeValue, float64(o.Disk.Format()), o.Name)
		if room, kept, known := o.Disk.Room(); known {
			ch <- prometheus.MustNewConstMetric(diskRoom, prometheus.GaugeValue, float64(room), o.Name)
			ch <- prometheus.MustNewConstMetric(diskKept, prometheus.GaugeValue, float64(kept), o.Name)
		}
	}
}

// NewSyncHistogram returns the histogram of journal sync latency. It has the same buckets as the
// histograms of package telemetry, so that their quantiles can be compared.
func NewSyncHistogram() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "remora_journal_sync_duration_seconds", Buckets: prometheus.ExponentialBuckets(16e-6, 2, 21),
		Help: "Latency of syncing a disk directory's journal, including the data that the journal refers to.",
	}, []string{"disk"})
}

// syncObserver returns the callback that passes a directory's syncs to Config.Syncs and
// Config.OnSync.
func (d *Set) syncObserver(name string) func(time.Duration) {
	var latency prometheus.Observer
	if d.cfg.Syncs != nil {
		latency = d.cfg.Syncs.WithLabelValues(name)
	}
	return func(took time.Duration) {
		if latency != nil {
			latency.Observe(took.Seconds())
		}
		if d.cfg.OnSync != nil {
			d.cfg.OnSync()
		}
	}
}
