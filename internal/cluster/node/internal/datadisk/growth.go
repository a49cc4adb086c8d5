package datadisk

import "time"

const (
	growthWindow = 24 * time.Hour
	growthStep   = 10 * time.Minute // the time between two samples
	growthLeast  = time.Hour        // for an estimate, which a single burst of writes would otherwise dominate
)

// growth estimates how fast the use of a disk grows. It forgets its samples when the plugin restarts.
type growth []usageSample

type usageSample struct {
	at   time.Time
	used int64
}

// observe records the current use, and returns its growth in bytes per day, or 0 without an estimate.
func (g *growth) observe(now time.Time, used int64) int64 {
	if len(*g) == 0 || now.Sub((*g)[len(*g)-1].at) >= growthStep {
		*g = append(*g, usageSample{now, used})
	}
	for now.Sub((*g)[0].at) > growthWindow {
		*g = (*g)[1:]
	}
	oldest := (*g)[0]
	if elapsed := now.Sub(oldest.at); elapsed >= growthLeast {
		return int64(float64(used-oldest.used) * float64(24*time.Hour) / float64(elapsed))
	}
	return 0
}
