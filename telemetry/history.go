package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

// Each volume keeps request latency histograms for the last HistorySteps intervals of length
// HistoryStep.
const (
	HistoryStep  = 5 * time.Second
	HistorySteps = 60
)

// history holds the recent latency histograms of a volume. It needs no timer: the first request of
// a step computes the previous step from the cumulative metrics.
type history struct {
	until atomic.Int64 // end of the current step

	mu     sync.Mutex
	open   int64                 // number of the current step
	before Buckets               // all requests before the current step
	steps  [HistorySteps]Buckets // circular buffer
}

// advanceHistory updates the current step and then advances to the step that contains now.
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

// recentSteps returns the histograms of all steps, with the current step last.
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
