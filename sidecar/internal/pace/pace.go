// Package pace provides the token buckets that enforce I/O limits, fair shares and the budget for
// background work.
package pace

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Bucket admits units, such as bytes, at a rate that may change at any time. Callers are admitted in
// the order of their arrival. A new rate also applies to those that are already waiting.
type Bucket struct {
	burst   time.Duration
	limited atomic.Bool
	turn    chan struct{} // held by the first waiter

	mu      sync.Mutex
	tokens  *rate.Limiter // nil while there is no limit
	changed chan struct{} // closed and replaced when the rate changes
}

// NewBucket returns a Bucket without a limit. Once it has one, it saves up the unused tokens of at
// most the duration burst.
func NewBucket(burst time.Duration) *Bucket {
	return &Bucket{burst: burst, turn: make(chan struct{}, 1), changed: make(chan struct{})}
}

// SetRate sets the units per second. Zero removes the limit.
func (b *Bucket) SetRate(perSecond int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	burst := max(int(float64(perSecond)*b.burst.Seconds()), 1)
	switch {
	case perSecond == b.rate():
		return
	case perSecond <= 0:
		b.tokens = nil
	case b.tokens == nil:
		b.tokens = rate.NewLimiter(rate.Limit(perSecond), burst)
	default:
		b.tokens.SetLimit(rate.Limit(perSecond))
		b.tokens.SetBurst(burst)
	}
	b.limited.Store(b.tokens != nil)
	close(b.changed)
	b.changed = make(chan struct{})
}

// Rate returns the units per second, or zero if there is no limit.
func (b *Bucket) Rate() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rate()
}

func (b *Bucket) rate() int64 {
	if b.tokens == nil {
		return 0
	}
	return int64(b.tokens.Limit())
}

// Limited reports whether Wait may block. It takes no lock.
func (b *Bucket) Limited() bool { return b.limited.Load() }

// Wait blocks until n units are admitted or done is closed, and reports whether it blocked. n may
// exceed the burst.
func (b *Bucket) Wait(done <-chan struct{}, n int64) (waited bool) {
	if n <= 0 || !b.Limited() {
		return false
	}
	select {
	case b.turn <- struct{}{}:
	default:
		waited = true
		select {
		case b.turn <- struct{}{}:
		case <-done:
			return true
		}
	}
	defer func() { <-b.turn }()
	for n > 0 {
		taken, delay, changed := b.take(n)
		if n -= taken; delay == 0 {
			continue
		}
		waited = true
		select {
		case <-time.After(delay):
		case <-changed:
		case <-done:
			return true
		}
	}
	return waited
}

// take removes up to n tokens. If too few are there, it returns how long they take to accumulate.
func (b *Bucket) take(n int64) (taken int64, delay time.Duration, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tokens == nil {
		return n, 0, nil
	}
	// Half of the burst stays free for the tokens that arrive while a timer is late.
	now, n := time.Now(), min(n, int64(b.tokens.Burst()+1)/2)
	if b.tokens.AllowN(now, int(n)) {
		return n, 0, nil
	}
	missing := float64(n) - b.tokens.TokensAt(now)
	return 0, max(time.Duration(missing/float64(b.tokens.Limit())*float64(time.Second)), time.Microsecond), b.changed
}
