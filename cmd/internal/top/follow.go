package top

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// Follower polls the sidecars' flight recorders and returns each slow or failed request once. It is
// not safe for concurrent use.
type Follower struct {
	Sidecars Sidecars
	AtLeast  time.Duration // minimum duration of a slow request
	Past     time.Duration // how far the first call looks back, if that is more than telemetry.FlightWindow

	seen     map[string]time.Time // when each span ID was first returned
	complete time.Time            // start of the last poll to which every pod responded
}

// Next returns the requests that it has not returned before, oldest first, and the error of each
// pod that did not respond.
func (f *Follower) Next(ctx context.Context) ([]Request, map[string]string, error) {
	pods, err := f.Sidecars.Pods(ctx)
	if err != nil {
		return nil, nil, err
	}
	const overlap = 5 * time.Second // allows for a sidecar that responds slowly
	now := time.Now()
	last := min(now.Sub(f.complete), telemetry.FlightWindow-overlap) + overlap
	all, unanswered := slowest(ctx, f.Sidecars, pods, last, math.MaxInt32)
	if f.seen == nil && f.Past > last {
		earlier, failed := slowest(ctx, f.Sidecars, pods, f.Past, math.MaxInt32)
		all = append(all, earlier...)
		maps.Copy(unanswered, failed)
	}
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
	NameFiles(ctx, f.Sidecars, fresh)
	slices.SortFunc(fresh, func(a, b Request) int { return a.Start.Compare(b.Start) })
	return fresh, unanswered, nil
}
