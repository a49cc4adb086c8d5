// Package fairshare measures a node's disks, and holds the rates at which each tenant may write and each
// process may do background work. Package shares makes the decisions.
package fairshare

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/reports"
	"github.com/remora-storage/remora/internal/cluster/node/internal/shares"
	"github.com/remora-storage/remora/volume/health"
)

// Config configures a Governor. All fields are required.
type Config struct {
	// BackgroundRate is the bytes per second for all rebuilds, scrubs and uploads. SyncTarget is the
	// latency above which a disk is saturated. Zero turns either off.
	BackgroundRate int64
	SyncTarget     time.Duration
	MinShare       int64 // see shares.Disk.MinLevel
	Reports        *reports.Store
	Saturated      func(path string) // called for each second in which a disk is saturated
	Changed        func()            // called after a rate has changed
}

// Limits are the limits that one disk imposes.
type Limits struct {
	ByTenant   map[string]shares.Limit
	Background float64 // the fraction of Config.BackgroundRate
}

// Governor holds the limits of a node. It is safe for concurrent use.
type Governor struct {
	cfg Config

	mu         sync.Mutex
	disks      map[string]Limits          // by disk ID
	background map[*reports.Process]int64 // the rates of the processes that have background work
}

// New returns a Governor without limits.
func New(cfg Config) *Governor { return &Governor{cfg: cfg, disks: map[string]Limits{}} }

// Run adjusts the limits of a disk once a second, until ctx is canceled. It measures the disk's latency
// itself, because a tenant could slow its neighbors with false reports.
func (g *Governor) Run(ctx context.Context, d *datadisk.Disk) {
	limits := shares.Disk{MinLevel: g.cfg.MinShare}
	for ctx.Err() == nil {
		slow := false
		if g.cfg.SyncTarget > 0 && d.Fault() == "" && limits.Contended(g.tenantsOn(d)) {
			slow = d.SlowestSync(ctx) > g.cfg.SyncTarget
		} else {
			backoff.Sleep(ctx, time.Second)
		}
		tenants := g.tenantsOn(d)
		limits.Tick(tenants, slow)
		if slow {
			g.cfg.Saturated(d.Path)
		}
		g.Set(d.ID, Limits{ByTenant: limits.Limits(tenants), Background: limits.Background()})
	}
}

// tenantsOn returns the recent activity on a disk, by tenant.
func (g *Governor) tenantsOn(d *datadisk.Disk) map[string]shares.Tenant {
	tenants := map[string]shares.Tenant{}
	for p, r := range g.cfg.Reports.All() {
		for _, replica := range r.Replicas {
			if health.DiskID(replica.Disk) == d.ID && r.Fresh() {
				t := tenants[p.Tenant]
				t.Rates = append(t.Rates, r.Rates[replica.ID])
				t.Background = t.Background || r.Working
				tenants[p.Tenant] = t
			}
		}
	}
	return tenants
}

// Set stores the limits of a disk, and divides the background budget again.
func (g *Governor) Set(disk string, now Limits) {
	g.mu.Lock()
	changed := !maps.Equal(g.disks[disk].ByTenant, now.ByTenant)
	g.disks[disk] = now
	rates := g.divideBackground()
	changed = changed || !maps.Equal(g.background, rates)
	g.background = rates
	g.mu.Unlock()
	if changed {
		g.cfg.Changed()
	}
}

// divideBackground returns the rate of each process that has background work. mu must be held.
func (g *Governor) divideBackground() map[*reports.Process]int64 {
	fraction := 1.0
	for _, d := range g.disks {
		fraction = min(fraction, d.Background)
	}
	all := g.cfg.Reports.All()
	working := map[string]int{}
	for p, r := range all {
		if r.Working && r.Fresh() {
			working[p.Tenant]++
		}
	}
	byTenant := shares.DivideBackground(int64(fraction*float64(g.cfg.BackgroundRate)), working)
	rates := map[*reports.Process]int64{}
	for p, r := range all {
		if r.Working && byTenant[p.Tenant] > 0 && g.cfg.BackgroundRate > 0 {
			rates[p] = byTenant[p.Tenant]
		}
	}
	return rates
}

// BackgroundRate returns the rate for the background work of a process. One that has none may start at
// half of the budget, until its next report.
func (g *Governor) BackgroundRate(p *reports.Process) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if rate, working := g.background[p]; working {
		return rate
	}
	return g.cfg.BackgroundRate / 2
}

// Share returns the limit on a tenant's volumes in a disk directory.
func (g *Governor) Share(tenant, directory string) shares.Limit {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.disks[health.DiskID(directory)].ByTenant[tenant]
}
