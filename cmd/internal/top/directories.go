package top

import (
	"cmp"
	"slices"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// Directory holds the request statistics of a directory and its files.
type Directory struct {
	Directory string        `json:"directory"`
	Path      string        `json:"path,omitempty"` // set if Directory is an inode number
	PerSecond float64       `json:"perSecond"`
	P99       time.Duration `json:"p99Nanos"`
	Time      time.Duration `json:"timeNanos"` // total duration of all requests
	Read      uint64        `json:"readBytesPerSecond"`
	Written   uint64        `json:"writtenBytesPerSecond"`
}

// directories returns the directories that had requests between two samples, sorted by descending
// total request time.
func directories(before, now telemetry.Activity) []Directory {
	all, seconds := []Directory{}, (now.Uptime - before.Uptime).Seconds()
	for _, d := range now.Directories {
		var old telemetry.DirectoryActivity
		i := slices.IndexFunc(before.Directories, func(o telemetry.DirectoryActivity) bool { return o.Inode == d.Inode })
		if i >= 0 {
			old = before.Directories[i]
		} else if len(before.Directories) == telemetry.BusiestDirectories {
			// The previous sample was truncated, so this directory's counters may include older
			// requests.
			continue
		}
		if d.Time <= old.Time || d.ReadBytes < old.ReadBytes || d.WrittenBytes < old.WrittenBytes {
			// The directory is idle, or its counters were reset.
			continue
		}
		b := d.Requests.Since(old.Requests)
		all = append(all, Directory{
			Directory: d.Directory, PerSecond: float64(b.Count()) / seconds, P99: b.Quantile(0.99),
			Time:    d.Time - old.Time,
			Read:    uint64(float64(d.ReadBytes-old.ReadBytes) / seconds),
			Written: uint64(float64(d.WrittenBytes-old.WrittenBytes) / seconds),
		})
	}
	slices.SortStableFunc(all, func(a, b Directory) int { return cmp.Compare(b.Time, a.Time) })
	return all
}
