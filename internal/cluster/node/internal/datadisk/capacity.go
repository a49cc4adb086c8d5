package datadisk

import (
	"context"
	"math"
	"os"
	"path/filepath"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/volume/health"
)

// replicaReserve covers the free space below which a disk directory rejects writes (see space in package
// replication). That is about 176 MiB with one busy volume, and the directories of a disk share the
// same free space. replicaReserve does not depend on the Load, because a disk would otherwise exceed
// its capacity by accepting a replica that fits.
const replicaReserve = 256 << 20

// capacity returns health.Disk.Capacity. Replicas can use neither their own reserve, nor the kubelet's, nor
// the space of other files, such as the container images on a node's root file system.
func (s *Set) capacity(d *Disk, space Space, load Load) int64 {
	if s.cfg.Overcommit == 0 || space.Total == 0 {
		return 0
	}
	d.mu.Lock()
	other := max(d.other-load.Local, 0) // usedBy does not measure engine local, which must not count twice
	d.mu.Unlock()
	usable := space.Total - space.Keep - replicaReserve - other
	return max(int64(min(s.cfg.Overcommit*float64(usable), math.MaxInt64/2)), 1)
}

// followOtherFiles measures how much of a disk is used outside of disk directories, until ctx is canceled.
func (s *Set) followOtherFiles(ctx context.Context, d *Disk) {
	for ok := true; ok; ok = backoff.Sleep(ctx, probeInterval) {
		if d.Fault() == "" {
			s.measureOtherFiles(d)
		}
	}
}

func (s *Set) measureOtherFiles(d *Disk) {
	var own int64
	tenants, _ := os.ReadDir(d.Path) // the probe reports a disk that cannot be read
	for _, tenant := range tenants {
		own = health.AddSizes(own, usedBy(filepath.Join(d.Path, tenant.Name())))
	}
	space := s.measure(d)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.other = max(space.Total-space.Free-own, 0)
}
