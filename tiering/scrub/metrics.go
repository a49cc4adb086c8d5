package scrub

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/internal/roster"
	"github.com/remora-storage/remora/volume/report"
)

var (
	bytesDesc = prometheus.NewDesc("remora_bucket_scrubbed_bytes_total",
		"Bytes of packs that the bucket scrub has downloaded and verified.", []string{"volume"}, nil)
	foundDesc = prometheus.NewDesc("remora_bucket_lost_packs_total",
		"Number of packs that the bucket scrub has found to be missing or corrupt.", []string{"volume"}, nil)
	lostDesc = prometheus.NewDesc("remora_bucket_unrepaired_packs",
		"Number of missing or corrupt packs that the volume's newest snapshot uses.", []string{"volume"}, nil)
	damagedDesc = prometheus.NewDesc("remora_bucket_damaged_snapshots",
		"Number of older snapshots that hold a missing or corrupt pack.", []string{"volume"}, nil)
	completedDesc = prometheus.NewDesc("remora_bucket_scrub_completed_timestamp_seconds",
		"When the bucket scrub last completed a pass over the volume's packs. Absent before the first.",
		[]string{"volume"}, nil)
	stalledDesc = prometheus.NewDesc("remora_bucket_scrub_stalled",
		"1 while the bucket scrub fails to read the bucket or a pack, or its pass has outlasted bucketScrub.every.",
		[]string{"volume"}, nil)
)

// Scrubbers holds the Scrubbers of a process by volume name. It implements prometheus.Collector.
type Scrubbers struct{ byVolume roster.Roster[*Scrubber] }

// Add registers a Scrubber. The returned function runs it, and unregisters it afterward.
func (ss *Scrubbers) Add(volume string, s *Scrubber) (run func(context.Context)) {
	remove := ss.byVolume.Add(volume, s)
	return func(ctx context.Context) {
		defer remove()
		s.Run(ctx)
	}
}

// Status returns nil unless this process scrubs the volume.
func (ss *Scrubbers) Status(volume string) *report.BucketScrub {
	if s := ss.byVolume.Find(volume, nil); s != nil {
		return s.Status()
	}
	return nil
}

// Describe implements prometheus.Collector.
func (*Scrubbers) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{bytesDesc, foundDesc, lostDesc, damagedDesc, completedDesc, stalledDesc} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (ss *Scrubbers) Collect(to chan<- prometheus.Metric) {
	for volume, s := range ss.byVolume.Oldest() {
		to <- prometheus.MustNewConstMetric(bytesDesc, prometheus.CounterValue, float64(s.verified.Load()), volume)
		to <- prometheus.MustNewConstMetric(foundDesc, prometheus.CounterValue, float64(s.found.Load()), volume)
		st := s.Status()
		if st == nil {
			continue
		}
		to <- prometheus.MustNewConstMetric(lostDesc, prometheus.GaugeValue, float64(st.Lost), volume)
		to <- prometheus.MustNewConstMetric(damagedDesc, prometheus.GaugeValue, float64(st.Damaged), volume)
		stalled := 0.0
		if st.Failing || st.Behind {
			stalled = 1
		}
		to <- prometheus.MustNewConstMetric(stalledDesc, prometheus.GaugeValue, stalled, volume)
		if !st.Completed.IsZero() {
			to <- prometheus.MustNewConstMetric(completedDesc, prometheus.GaugeValue, float64(st.Completed.Unix()), volume)
		}
	}
}
