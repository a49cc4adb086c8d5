package bucket

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"
)

// Outage describes an ongoing period of failing requests. The zero value means no outage.
type Outage struct {
	Since time.Time
	Err   error // error of the last failed request
}

// health tracks the outcome of recent requests.
type health struct {
	mu           sync.Mutex
	outage       Outage
	writes       bool // only writes fail, so a successful read does not end the outage
	lastResponse time.Time
	probing      bool
}

// healthyErrors are the errors that a working bucket returns in normal operation.
var healthyErrors = []error{ErrNotFound, ErrExists, ErrChanged, ErrCorrupt, io.ErrUnexpectedEOF}

func (h *health) note(write bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case errors.Is(err, context.Canceled):
		return
	case err == nil || !retried(err) && slices.ContainsFunc(healthyErrors, func(a error) bool { return errors.Is(err, a) }):
		if write || !h.writes {
			h.outage, h.writes = Outage{}, false
		}
	default:
		if errors.Is(err, context.DeadlineExceeded) {
			err = ErrUnavailable
		}
		if h.outage.Err == nil {
			h.outage.Since = time.Now()
		}
		h.outage.Err, h.writes = err, write && !retried(err)
	}
	h.lastResponse = time.Now()
}

// Outage returns the current outage, based on the most recent requests.
func (b *Bucket) Outage() Outage {
	b.health.mu.Lock()
	defer b.health.mu.Unlock()
	return b.health.outage
}

const (
	probeAfter = 2 * time.Second // minimum idle time before Probe sends a request
	probeWait  = 100 * time.Millisecond
	probeLimit = 5 * time.Second
)

// Probe refreshes the outage state with one HEAD request for key, unless there was a recent
// request. It waits only briefly for the response; a slower response benefits the next caller.
func (b *Bucket) Probe(ctx context.Context, key string) {
	h := &b.health
	h.mu.Lock()
	due := !h.probing && time.Since(h.lastResponse) >= probeAfter
	h.probing = h.probing || due
	h.mu.Unlock()
	if !due {
		return
	}
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), probeLimit)
	go func() {
		defer done()
		_, err := b.end.Head(ctx, key)
		h.note(false, err)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.probing = false
	}()
	select {
	case <-ctx.Done():
	case <-time.After(probeWait):
	}
}
