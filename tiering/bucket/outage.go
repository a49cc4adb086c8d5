package bucket

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"
)

// Outage is a time in which requests fail. The zero value is none.
type Outage struct {
	Since time.Time
	Err   error // of the last request
}

// health is what the last requests have shown.
type health struct {
	mu           sync.Mutex
	outage       Outage
	writes       bool // alone are refused, so a read that succeeds says nothing
	lastResponse time.Time
	probing      bool
}

// answers are the errors of a bucket that works.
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

// Outage is the one that goes on, as far as requests have shown.
func (b *Bucket) Outage() Outage {
	b.health.mu.Lock()
	defer b.health.mu.Unlock()
	return b.health.outage
}

const (
	probeAfter = 2 * time.Second // without a request
	probeWait  = 100 * time.Millisecond
	probeLimit = 5 * time.Second
)

// Probe brings Outage up to date by one HEAD of a key, unless there was a request just now. It waits only
// a moment for that: a slow answer counts for the next caller.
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
