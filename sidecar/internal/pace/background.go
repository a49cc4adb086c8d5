package pace

import (
	"context"
	"sync/atomic"
	"time"
)

// Background paces the rebuilds, scrubs and uploads of one process, and counts their bytes.
type Background struct {
	*Bucket
	bytes, waiting atomic.Int64
}

// NewBackground returns a Background without a limit.
func NewBackground() *Background { return &Background{Bucket: NewBucket(250 * time.Millisecond)} }

// Pace blocks until the work may transfer another n bytes, or ctx is canceled.
func (b *Background) Pace(ctx context.Context, n int64) {
	b.bytes.Add(n)
	start := time.Now()
	if b.Wait(ctx.Done(), n) {
		b.waiting.Add(int64(time.Since(start)))
	}
}

// Totals returns the bytes that were passed to Pace, and how long its callers have waited.
func (b *Background) Totals() (bytes int64, waited time.Duration) {
	return b.bytes.Load(), time.Duration(b.waiting.Load())
}
