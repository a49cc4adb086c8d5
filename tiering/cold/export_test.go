package cold

import (
	"context"
	"time"
)

// SetTimeout sets how long readers wait for the bucket, and stops background downloads from
// yielding to readers.
func (t *Tier) SetTimeout(timeout time.Duration) { t.timeout, t.yield = timeout, 0 }

// ReadAhead synchronously runs the queued prefetches and evicts the chunks that readers have
// passed.
func (t *Tier) ReadAhead(ctx context.Context) {
	for len(t.ahead.queue) > 0 {
		_ = t.prefetch(ctx, t.cfg.Replica.Store(), <-t.ahead.queue)
	}
	for len(t.ahead.passed) > 0 {
		_ = t.dropBehind(t.cfg.Replica.Store(), <-t.ahead.passed)
	}
}
