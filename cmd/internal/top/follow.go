package top

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// Follower finds each slow or failed request of the flight recorders once. It is for one goroutine.
type Follower struct {
	Sidecars Sidecars
	AtLeast  time.Duration // what is slow

	seen     map[string]time.Time // by span ID
	complete time.Time            // when the last look began at which every pod answered
}

// Next returns the requests that it has not returned before, the oldest first, and why pods did not answer.
func (f *Follower) Next(ctx context.Context) ([]Request, map[string]string, error) {
	pods, err := f.Sidecars.Pods(ctx)
	if err != nil {
		return nil, nil, err
	}
	const overlap = 5 * time.Second // for a sidecar that is slow to answer
	now := time.Now()
	last := min(now.Sub(f.complete), telemetry.FlightWindow-overlap) + overlap
	all, unanswered := slowest(ctx, f.Sidecars, pods, last, math.MaxInt32)
	if len(unanswered) == 0 {
		f.complete = now
	}
	if f.seen == nil {
		f.seen = map[string]time.Time{}
	}
	var fresh []Request
	for _, q := range all {
		if _, seen := f.seen[q.SpanID]; !seen && (q.Failed || q.Duration >= f.AtLeast) {
			f.seen[q.SpanID] = now
			fresh = append(fresh, q)
		}
	}
	maps.DeleteFunc(f.seen, func(_ string, at time.Time) bool { return now.Sub(at) > 2*telemetry.FlightWindow })
	slices.SortFunc(fresh, func(a, b Request) int { return a.Start.Compare(b.Start) })
	return fresh, unanswered, nil
}
