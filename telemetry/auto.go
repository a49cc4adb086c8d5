package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// outlierFactor is the multiple of the median latency at which a request is an outlier.
	outlierFactor = 8
	// halfWindow sets the period of the median, which covers the last one to two halfWindows.
	halfWindow = int64(30 * time.Second)
)

// outliers implements the sampling rule "auto" for one FUSE operation. It needs no timer, because
// the first request of each second computes the latency threshold for that second.
type outliers struct {
	until, threshold atomic.Int64

	mu           sync.Mutex
	older, newer Buckets // earlier states of the histogram
	rotatedAt    int64   // when newer was captured
}

// keep reports whether a request is the first of its second or is unusually slow. The request must
// already be counted in h.
func (o *outliers) keep(h *log2Histogram, now, took int64) bool {
	until := o.until.Load()
	if now < until || !o.until.CompareAndSwap(until, now+int64(time.Second)) {
		return took >= max(slowFloor, o.threshold.Load())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	counts := h.buckets()
	// The operation has been idle, so the saved histogram states are stale.
	if now-until >= 2*halfWindow {
		o.newer = counts
	}
	if now-o.rotatedAt >= halfWindow {
		o.older, o.newer, o.rotatedAt = o.newer, counts, now
	}
	o.threshold.Store(outlierFactor * int64(counts.Since(o.older).Quantile(0.5)))
	return true
}
