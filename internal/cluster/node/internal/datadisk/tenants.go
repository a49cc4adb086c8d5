package datadisk

import (
	"context"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

const (
	// The tenants of a disk are measured again when one that writes at fastestWriter, in bytes per
	// second, could have reached its share, but at intervals within these bounds.
	fastestWriter   = 2 << 30
	shortestMeasure = time.Second
	longestMeasure  = 30 * time.Second
	// maxFiles is far above what replicas create. A tenant with more has no share left, so that it
	// cannot hide behind a slow measurement.
	maxFiles = 500_000
)

// followTenants keeps track of the tenants that have used up their share of a disk. It adds up the
// sizes of their files, and so needs no project quotas.
func (s *Set) followTenants(ctx context.Context, d *Disk) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); {
		wait = s.measureTenants(d)
	}
}

// measureTenants returns how long its result stays valid.
func (s *Set) measureTenants(d *Disk) time.Duration {
	if d.Fault() != "" {
		return probeInterval
	}
	space := s.measure(d)
	if space.Total == 0 {
		return probeInterval
	}
	share, largest, full := space.Total/100*int64(s.cfg.TenantPercent), space.Total-space.Free, map[string]bool{}
	if largest >= share { // otherwise no tenant can be above its share
		largest = 0
		tenants, _ := os.ReadDir(d.Path) // the probe reports a disk that cannot be read
		for _, tenant := range tenants {
			used := usedBy(filepath.Join(d.Path, tenant.Name()))
			if largest = max(largest, used); used >= share {
				full[tenant.Name()] = true
			}
		}
	}
	d.mu.Lock()
	changed := !maps.Equal(d.full, full)
	d.full = full
	d.mu.Unlock()
	if changed {
		s.cfg.Changed()
	}
	return min(max(time.Duration((share-largest)/fastestWriter)*time.Second, shortestMeasure), longestMeasure)
}

// usedBy returns the space that the disk directories of a tenant occupy. It leaves out the volumes of
// engine local, which have no sidecar to stop them.
func usedBy(tenant string) (bytes int64) {
	files := 0
	// Files that disappear meanwhile are skipped, so the walk cannot fail.
	_ = filepath.WalkDir(tenant, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return fs.SkipDir
		}
		if filepath.Dir(path) == tenant && entry.IsDir() && !strings.HasPrefix(entry.Name(), "disk-") {
			return fs.SkipDir
		}
		if files++; files > maxFiles {
			bytes = math.MaxInt64
			return fs.SkipAll
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return bytes
}

// Full reports whether a tenant has used up its share of the disk.
func (d *Disk) Full(tenant string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.full[tenant]
}
