package admission

import (
	"context"
	"net/http"
	"time"
)

// drain moves clients to other servers before this one stops. The API server keeps using its connections
// after their endpoint is removed, and does not retry a request that coincides with the end of a connection.
//
//  1. From the start, every response ends its connection, which no request can race with.
//  2. Halfway, the idle connections are closed. At the end, that would coincide with a retry of kubectl
//     drain, which evicts this pod together with a guard, and whose interval equals the default period.
//  3. Until the end, new connections are served.
type drain struct {
	begun, halfway chan struct{}
}

func newDrain() drain { return drain{make(chan struct{}), make(chan struct{})} }

// run returns after the period, or when ctx is done. after is time.After.
func (d drain) run(ctx context.Context, period time.Duration, after func(time.Duration) <-chan time.Time) {
	for _, stage := range []chan struct{}{d.begun, d.halfway} {
		close(stage)
		select {
		case <-after(period / 2):
		case <-ctx.Done():
		}
	}
}

func (d drain) hasBegun() bool {
	select {
	case <-d.begun:
		return true
	default:
		return false
	}
}

// endConnections makes the responses of next end their connections once the drain has begun.
func (d drain) endConnections(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.hasBegun() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// closeIdle waits until half of the period has passed, and closes the idle connections of h.
func (d drain) closeIdle(ctx context.Context, h *http.Server) {
	select {
	case <-d.halfway:
		h.SetKeepAlivesEnabled(false)
	case <-ctx.Done():
	}
}
