// Package backoff provides the delays between retries.
package backoff

import (
	"context"
	"crypto/rand"
	"math/big"
	"time"
)

// Exponential yields delays that start at First and double up to Max. It is not safe for concurrent
// use.
type Exponential struct {
	First, Max time.Duration
	// Jitter shortens each delay randomly by up to half, so that clients do not retry in lockstep.
	Jitter bool

	attempt int
}

// Delay returns the delay that follows the given number of earlier delays.
func (e Exponential) Delay(attempt int) time.Duration {
	d := e.Max
	if e.First <= e.Max>>attempt {
		d = e.First << attempt
	}
	if e.Jitter {
		// Simulations can seed crypto/rand, unlike the global generator of math/rand.
		extra, _ := rand.Int(rand.Reader, big.NewInt(int64(d/2+1))) // the default reader does not fail
		return d/2 + time.Duration(extra.Int64())
	}
	return d
}

// Next returns the next delay.
func (e *Exponential) Next() time.Duration {
	e.attempt++
	return e.Delay(e.attempt - 1)
}

// Reset makes the delays start at First again.
func (e *Exponential) Reset() { e.attempt = 0 }

// Wait sleeps for the next delay. It returns false if ctx is done.
func (e *Exponential) Wait(ctx context.Context) bool { return Sleep(ctx, e.Next()) }

// Sleep waits for d. It returns false as soon as ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
