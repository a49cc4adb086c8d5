package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	outlierFactor = 8                       // times the median
	halfWindow    = int64(30 * time.Second) // the median is of the last one to two of these
)

// outliers decides for the rule "auto" about the requests of one operation. It has no timer: the first request
// of each second sets the threshold for that second.
type outliers struct {
	until, threshold atomic.Int64

	mu           sync.Mutex
	older, newer Buckets // the histogram as it was
	rotatedAt    int64   // when newer was taken
}

// keep tells whether a request, which h has counted, is the first of its second or unusually slow.
func (o *outliers) keep(h *log2Histogram, now, took int64) bool {
	until := o.until.Load()
	if now < until || !o.until.CompareAndSwap(until, now+int64(time.Second)) {
		return took >= max(slowFloor, o.threshold.Load())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	counts := h.buckets()
	if now-until >= 2*halfWindow { // it was idle: all that it knows is too old
		o.newer = counts
	}
	if now-o.rotatedAt >= halfWindow {
		o.older, o.newer, o.rotatedAt = o.newer, counts, now
	}
	o.threshold.Store(outlierFactor * int64(counts.Since(o.older).Quantile(0.5)))
	return true
}
