package workers

import (
	"context"
	"time"
)

// deadline cancels a task. Unlike the deadline of a context, it can be suspended.
type deadline struct {
	timer *time.Timer
	limit time.Duration
}

type deadlineKey struct{}

// withDeadline returns a context that is canceled with ErrDeadline after limit.
func withDeadline(ctx context.Context, limit time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	d := deadline{time.AfterFunc(limit, func() { cancel(ErrDeadline) }), limit}
	return context.WithValue(ctx, deadlineKey{}, d), func() {
		d.timer.Stop()
		cancel(nil)
	}
}

// SuspendDeadline protects a step that cannot be resumed, and that has timeouts of its own. restart
// gives the task its whole time again.
func SuspendDeadline(ctx context.Context) (restart func()) {
	d, limited := ctx.Value(deadlineKey{}).(deadline)
	if !limited || !d.timer.Stop() {
		return func() {}
	}
	return func() { d.timer.Reset(d.limit) }
}
