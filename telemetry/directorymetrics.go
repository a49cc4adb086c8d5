package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	directoryDuration = describe("remora_directory_request_duration_seconds",
		"Latency of FUSE requests in each of the 20 busiest directories. op is read, write, fsync or other.",
		"volume", "directory", "op")
	directorySize = describe("remora_directory_request_size_bytes",
		"Size of reads and writes in each of the 20 busiest directories.", "volume", "directory", "op")
)

// DirectoryActivity summarizes the requests for a directory and its files since the directory
// started being tracked as busy.
type DirectoryActivity struct {
	Directory    string        `json:"directory"` // path, inode number, or "unknown"
	Inode        uint64        `json:"inode"`
	Requests     Buckets       `json:"requests"`
	Time         time.Duration `json:"timeNanos"`
	ReadBytes    uint64        `json:"readBytes"`
	WrittenBytes uint64        `json:"writtenBytes"`
}

func (v *VolumeRecorder) directoryActivity() []DirectoryActivity {
	counts, labels := v.busiestDirectories()
	all := make([]DirectoryActivity, len(counts))
	for i, c := range counts {
		a := &all[i]
		a.Directory, a.Inode, a.ReadBytes, a.WrittenBytes = labels[i], c.inode, c.sizes[0].sum, c.sizes[1].sum
		for _, d := range c.durations {
			a.Time += time.Duration(d.sum)
			for b, n := range d.buckets {
				a.Requests[b] += n
			}
		}
	}
	return all
}

func (v *VolumeRecorder) collectDirectories(ch chan<- prometheus.Metric) {
	counts, labels := v.busiestDirectories()
	for i, c := range counts {
		for op, d := range c.durations {
			if d.buckets.Count() == 0 {
				continue
			}
			ch <- d.coarseMetric(v.name, labels[i], directoryOps[op])
			if op < len(c.sizes) {
				ch <- c.sizes[op].metric(v.name, labels[i], directoryOps[op])
			}
		}
	}
}

// coarseMetric exports only every second histogram bound from 64 us to 1 s, because each bound adds
// one time series per directory.
func (d *durations) coarseMetric(labels ...string) prometheus.Metric {
	count, bounds := uint64(0), map[float64]uint64{}
	for i, n := range d.buckets {
		if count += n; i%2 == 0 && i >= 6 && i <= 20 {
			bounds[float64(int(1)<<i)/1e6] = count
		}
	}
	return prometheus.MustNewConstHistogram(directoryDuration, count, seconds(d.sum), bounds, labels...)
}

func (s *sizes) metric(labels ...string) prometheus.Metric {
	count, bounds := uint64(0), map[float64]uint64{}
	for i, n := range s.buckets {
		if count += n; i < len(s.buckets)-1 {
			bounds[float64(int(4096)<<(2*i))] = count
		}
	}
	return prometheus.MustNewConstHistogram(directorySize, count, float64(s.sum), bounds, labels...)
}
