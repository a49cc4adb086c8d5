// Package shares decides how fast each tenant may write to a saturated disk, and divides a node's
// budget for background work. It has no goroutines, clock or I/O.
//
// A disk is contended while a light tenant uses it beside a heavy tenant or another tenant's
// background work. A light tenant writes at less than half the rate of the heaviest. A contended disk
// is saturated in each second in which a sync takes longer than the target.
//
//  1. Each saturated second halves the level, which is the rate that every tenant may write at, and
//     halves the background budget.
//  2. Each other second raises both slightly, or quickly if the disk is no longer contended.
//  3. The level stays above the rate of the light tenants, so equal tenants get equal shares.
//  4. Neither falls below a fixed fraction of its peak, because the disk may be slow for a
//     reason that no tenant causes.
//  5. For a minute after a saturated second, heavy tenants and background work smooth their writes.
//     A rate alone does not bound the delay that a single large write causes.
package shares

import (
	"cmp"

	"github.com/remora-storage/remora/volume/health"
)

const (
	slowRise, fastRise = 1.05, 1.5
	// minLevelFraction is of the highest rate that a tenant has recently reached. That peak fades
	// by peakDecay in each second without a limit.
	peakDecay             = 0.99
	minLevelFraction      = 1.0 / 8
	minBackgroundFraction = 1.0 / 16
	defaultMinLevel       = 16 * health.MinShare
	// smoothSeconds is long, because successful smoothing hides the latency that started it.
	smoothSeconds = 60
)

// Tenant is the recent activity of one tenant on a disk.
type Tenant struct {
	Rates      []float64 // bytes per second that each of its replicas writes
	Background bool      // it has a rebuild, a scrub or an upload running on the node
}

func (t Tenant) rate() (sum float64) {
	for _, rate := range t.Rates {
		sum += rate
	}
	return sum
}

// Disk holds the limits of one disk. Its zero value has none.
type Disk struct {
	// MinLevel is the lowest level, in bytes per second; 0 means 16 MiB. A tenant that writes less than
	// half of it is never heavy.
	MinLevel int64

	level      float64 // 0 while writes are not limited
	peak       float64
	wasBusy    bool    // the previous second had a heavy tenant
	background float64 // the fraction of the background budget; 0 means all of it
	smoothing  int     // seconds until smoothing ends
}

// contention returns the rates of the heaviest tenant and of the heaviest light one. If no tenant is
// light, light is 0.
func (d *Disk) contention(tenants map[string]Tenant) (heavy, light float64, besideBackground bool) {
	for _, t := range tenants {
		heavy = max(heavy, t.rate())
	}
	for name, t := range tenants {
		rate := t.rate()
		if heavy > d.minLevel()/2 && rate < heavy/2 {
			light = max(light, rate)
		}
		for other, o := range tenants {
			besideBackground = besideBackground || rate > 0 && o.Background && other != name
		}
	}
	return heavy, light, besideBackground
}

// Contended reports whether the latency of a disk with these tenants is of interest.
func (d *Disk) Contended(tenants map[string]Tenant) bool {
	_, light, besideBackground := d.contention(tenants)
	return light > 0 || besideBackground
}

// Tick is called once a second. slow reports whether a sync exceeded the target in that second.
func (d *Disk) Tick(tenants map[string]Tenant, slow bool) {
	heavy, light, besideBackground := d.contention(tenants)
	if d.smoothing = max(d.smoothing-1, 0); slow {
		d.smoothing = smoothSeconds
	}
	if d.level == 0 {
		d.peak *= peakDecay
	}
	// A burst's first second is incomplete, and would give too low a peak.
	wasBusy := d.wasBusy
	d.peak, d.wasBusy = max(d.peak, heavy), heavy > d.minLevel()/2
	switch {
	case slow && light > 0 && wasBusy:
		d.level = max(min(cmp.Or(d.level, heavy), heavy)/2, d.floor(), 2*light)
	case d.level > 2*max(heavy, d.floor()):
		d.level = 0
	default:
		d.level *= rise(light > 0)
	}
	if slow && besideBackground {
		d.background = max(d.Background()/2, minBackgroundFraction)
	} else {
		d.background = min(d.Background()*rise(besideBackground), 1)
	}
}

func (d *Disk) minLevel() float64 { return float64(cmp.Or(d.MinLevel, defaultMinLevel)) }

func (d *Disk) floor() float64 { return max(d.peak*minLevelFraction, d.minLevel()) }

func rise(contended bool) float64 {
	if contended {
		return slowRise
	}
	return fastRise
}

// Background returns the fraction of the node's background budget that the disk allows.
func (d *Disk) Background() float64 {
	if d.background == 0 {
		return 1
	}
	return d.background
}

// Share returns the bytes per second that each of a tenant's volumes may write, or 0 for no limit.
// A tenant far below the level has none, so that its short bursts are not delayed.
func (d *Disk) Share(t Tenant) int64 {
	if d.level == 0 || t.rate() < d.floor()/2 {
		return 0
	}
	busy := 0
	for _, rate := range t.Rates {
		if rate >= health.MinShare/2 {
			busy++
		}
	}
	return max(int64(d.level)/int64(max(busy, 1)), health.MinShare)
}

// Limit is what a disk requires of each of a tenant's volumes.
type Limit struct {
	Rate   int64 // see Disk.Share
	Smooth bool  // avoid bursts of I/O
}

// Limits returns the limits of the tenants that have any.
func (d *Disk) Limits(tenants map[string]Tenant) map[string]Limit {
	_, light, besideBackground := d.contention(tenants)
	limits := map[string]Limit{}
	for name, t := range tenants {
		delaysOthers := light > 0 && t.rate() > light || besideBackground && t.Background
		if l := (Limit{Rate: d.Share(t), Smooth: d.smoothing > 0 && delaysOthers}); l != (Limit{}) {
			limits[name] = l
		}
	}
	return limits
}

// DivideBackground returns the rate for each process that has background work, by tenant. Tenants get
// equal parts of the budget, however many such processes they have.
func DivideBackground(budget int64, processes map[string]int) map[string]int64 {
	rates := map[string]int64{}
	for tenant, n := range processes {
		rates[tenant] = max(budget/int64(len(processes)*n), health.MinShare)
	}
	return rates
}
