package cold

import (
	"context"
	"time"
)

// Hurry has the filler yield to nobody, and readers wait for so long.
func (t *Tier) SetTimeout(timeout time.Duration) { t.timeout, t.yield = timeout, 0 }

// ReadAhead fetches what is queued, and drops what was passed.
func (t *Tier) ReadAhead(ctx context.Context) {
	for len(t.ahead.queue) > 0 {
		_ = t.prefetch(ctx, t.cfg.Replica.Store(), <-t.ahead.queue)
	}
	for len(t.ahead.passed) > 0 {
		_ = t.dropBehind(t.cfg.Replica.Store(), <-t.ahead.passed)
	}
}
