package copies

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/cluster/node/internal/shares"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/volume/health"
)

// activity is what a process did between its last two reports.
type activity struct {
	rates      map[string]float64 // bytes written per second, by replica ID
	background bool
}

func activitySince(before, now report) activity {
	a := activity{rates: map[string]float64{}, background: now.Background > before.Background}
	if !a.background && before.background { // one batch can outlast an interval
		a.background = now.at.Sub(before.backgroundAt) < health.Expiry
	}
	for _, r := range now.Replicas {
		i := slices.IndexFunc(before.Replicas, func(old health.Replica) bool { return old.ID == r.ID })
		if i >= 0 && r.Written > before.Replicas[i].Written {
			a.rates[r.ID] = float64(r.Written-before.Replicas[i].Written) / max(now.at.Sub(before.at), time.Second).Seconds()
		}
	}
	return a
}

// diskShares are the limits that one disk imposes.
type diskShares struct {
	byTenant   map[string]shares.Limit
	background float64
}

// tenantsOn returns the recent activity on a disk, by tenant.
func (s *Service) tenantsOn(d *datadisk.Disk) map[string]shares.Tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	tenants := map[string]shares.Tenant{}
	for h, r := range s.reports {
		for _, replica := range r.Replicas {
			if health.DiskID(replica.Disk) == d.ID && time.Since(r.at) <= health.Expiry {
				t := tenants[h.self.Tenant]
				t.Rates, t.Background = append(t.Rates, r.rates[replica.ID]), t.Background || r.background
				tenants[h.self.Tenant] = t
			}
		}
	}
	return tenants
}

// shareDisk adjusts the fair shares of a disk once a second, until ctx is canceled. It measures the
// disk's latency itself, because a tenant could slow its neighbors with false reports.
func (s *Service) shareDisk(ctx context.Context, d *datadisk.Disk) {
	limits := shares.Disk{MinLevel: s.cfg.MinShare}
	for ctx.Err() == nil {
		slow := false
		if s.cfg.SyncTarget > 0 && d.Fault() == "" && limits.Contended(s.tenantsOn(d)) {
			slow = d.SlowestSync(ctx) > s.cfg.SyncTarget
		} else {
			backoff.Sleep(ctx, time.Second)
		}
		tenants := s.tenantsOn(d)
		if limits.Tick(tenants, slow); slow {
			s.cfg.Saturated(d.Path)
		}
		s.setShares(d.ID, diskShares{byTenant: limits.Limits(tenants), background: limits.Background()})
	}
}

// setShares stores the limits of a disk, divides the background budget again, and updates the views
// if either has changed.
func (s *Service) setShares(disk string, now diskShares) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := !maps.Equal(s.shares[disk].byTenant, now.byTenant)
	s.shares[disk] = now
	fraction, working := 1.0, map[string]int{}
	for _, d := range s.shares {
		fraction = min(fraction, d.background)
	}
	for h, r := range s.reports {
		if r.background && time.Since(r.at) <= health.Expiry {
			working[h.self.Tenant]++
		}
	}
	rates := map[*Handler]int64{}
	byTenant := shares.DivideBackground(int64(fraction*float64(s.cfg.BackgroundRate)), working)
	for h, r := range s.reports {
		if r.background && byTenant[h.self.Tenant] > 0 && s.cfg.BackgroundRate > 0 {
			rates[h] = byTenant[h.self.Tenant]
		}
	}
	if changed || !maps.Equal(s.background, rates) {
		s.background = rates
		s.notifyLocked()
	}
}

// backgroundRate returns the rate for the background work of a process. One that has none may start
// at half of the budget, until its next report.
func (s *Service) backgroundRate(h *Handler) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if rate, working := s.background[h]; working {
		return rate
	}
	return s.cfg.BackgroundRate / 2
}

// shareOf returns the limit on a tenant's volumes in a disk directory.
func (s *Service) shareOf(d Dir) shares.Limit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shares[health.DiskID(d.Name)].byTenant[d.Namespace]
}
