// Package clock provides a wait that ends on cancellation.
package clock

import (
	"context"
	"time"
)

// Sleep waits for d, or returns the error of ctx if ctx is canceled first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
