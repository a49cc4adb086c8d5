package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

// A volume remembers the durations of its requests for HistorySteps of HistoryStep each.
const (
	HistoryStep  = 5 * time.Second
	HistorySteps = 60
)

// history has no timer: the first request of a step closes the one before, from the histograms of the metrics.
type history struct {
	until atomic.Int64 // the end of the open step

	mu     sync.Mutex
	open   int64                 // its number
	before Buckets               // all requests before it
	steps  [HistorySteps]Buckets // circular
}

// advanceHistory brings the open step up to date, and opens that of now.
func (v *VolumeRecorder) advanceHistory(now int64) {
	h := &v.history
	h.mu.Lock()
	defer h.mu.Unlock()
	var all Buckets
	for op := range v.ops {
		for i, n := range v.ops[op].duration.buckets() {
			all[i] += n
		}
	}
	h.steps[h.open%HistorySteps] = all.Since(h.before)
	if step := now / int64(HistoryStep); step > h.open {
		for n := max(h.open, step-HistorySteps) + 1; n <= step; n++ {
			h.steps[n%HistorySteps] = Buckets{}
		}
		h.open, h.before = step, all
	}
	h.until.Store((h.open + 1) * int64(HistoryStep))
}

// recentSteps are all steps, the open one last.
func (v *VolumeRecorder) recentSteps() []Buckets {
	v.advanceHistory(v.r.now())
	h := &v.history
	h.mu.Lock()
	defer h.mu.Unlock()
	steps := make([]Buckets, HistorySteps)
	for i := range steps {
		steps[i] = h.steps[(h.open+1+int64(i))%HistorySteps]
	}
	return steps
}
