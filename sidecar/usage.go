package sidecar

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

const (
	measureEvery = 5 * time.Second
	// measureRetry follows a refusal, which a node plugin of an older version logs every time.
	measureRetry = time.Minute
)

// diskUsage holds the last measurement of each block volume. Only the holder can take one, because
// the sidecar does not see the file system on the disk.
type diskUsage struct {
	mu       sync.Mutex
	measured map[*volume]health.Usage
}

func (d *diskUsage) get(v *volume) health.Usage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.measured[v]
}

func (d *diskUsage) set(v *volume, usage health.Usage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.measured == nil {
		d.measured = map[*volume]health.Usage{}
	}
	d.measured[v] = usage
}

// usage returns how full the volume is, or the zero Usage while that is unknown.
func (v *volume) usage() health.Usage {
	if v.spec.FSType != "" {
		return v.s.diskUsage.get(v)
	}
	v.mu.Lock()
	fs := v.fs
	v.mu.Unlock()
	if fs == nil {
		return health.Usage{}
	}
	c := fs.Capacity()
	free := (c.Size - min(c.Used, c.Size)) / record.BlockSize * record.BlockSize // as statfs rounds it
	return health.Usage{Bytes: c.Size, UsedBytes: c.Size - free, Inodes: c.Inodes, UsedInodes: c.Files}
}

// measureDisk keeps the usage of a block volume current until ctx ends. A measurement starts a
// process, so it is skipped while nothing is written to the disk. The kernel commits any change of
// the file system within 35 seconds.
func (v *volume) measureDisk(ctx context.Context) {
	if v.spec.FSType == "" {
		return
	}
	var measuredAt uint64 // log position
	for wait := time.Second; pause(ctx, wait) == nil; {
		st := v.status()
		if st.State != status.Mounted || st.CommittedIndex == measuredAt {
			continue
		}
		wait = measureEvery
		usage, err := v.client.DiskUsage(ctx, v.s.socket(v.s.cfg.Holder))
		if errors.As(err, new(*holder.RefusedError)) {
			wait = measureRetry
		}
		if err != nil {
			v.s.cfg.Logger.Debug("cannot measure the file system", "volume", st.Volume, "err", err)
			continue
		}
		measuredAt = st.CommittedIndex
		v.s.diskUsage.set(v, health.Usage(usage))
	}
}

func describeUsage(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("remora_volume_filesystem_"+name, help, []string{"volume"}, nil)
}

var (
	usageBytes      = describeUsage("size_bytes", "Used plus available bytes of the volume's file system, in both modes.")
	usageUsedBytes  = describeUsage("used_bytes", "Bytes in use, as df shows them to the application.")
	usageInodes     = describeUsage("inodes", "Maximum number of files and directories.")
	usageUsedInodes = describeUsage("used_inodes", "Number of files and directories.")
)

// usageMetrics is a prometheus.Collector of the usage of the pod's volumes.
type usageMetrics struct{ s *sidecar }

// Describe sends every description.
func (usageMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{usageBytes, usageUsedBytes, usageInodes, usageUsedInodes} {
		ch <- d
	}
}

// Collect sends the usage of the volumes for which it is known.
func (m usageMetrics) Collect(ch chan<- prometheus.Metric) {
	for _, v := range m.s.volumes {
		u, st := v.usage(), v.status()
		if u.Bytes == 0 || st.State != status.Mounted {
			continue
		}
		for d, n := range map[*prometheus.Desc]uint64{
			usageBytes: u.Bytes, usageUsedBytes: u.UsedBytes, usageInodes: u.Inodes, usageUsedInodes: u.UsedInodes,
		} {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), st.Volume)
		}
	}
}
