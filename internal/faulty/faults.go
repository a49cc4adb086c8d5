package faulty

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Faults configures fault injection. Each float is the probability, from 0 to 1, that a request
// hits that kind of fault.
type Faults struct {
	Seed uint64 // the same seed and request sequence produce the same faults

	// Passing injects transient errors: 500, 503, 429, expired credentials, and refused, reset or
	// stalled connections.
	Passing float64
	// Final injects errors that need intervention: 403 and 507.
	Final float64
	// Lost executes a Put or Delete but loses the response. A Put may instead be executed twice and
	// return the second response.
	Lost float64
	// Late fails a Put but executes it up to 100 requests later.
	Late float64
	// Content makes a Get return truncated data, a flipped bit, another object's bytes, an old
	// version or not found, and makes a Head omit the checksum.
	Content float64

	Stall time.Duration // how long a stalled request hangs; 0 means 30 s

	// Quota makes every Put fail with ErrNoRoom while the objects total at least this many bytes. 0
	// means no quota.
	Quota int64

	NoIfNoneMatch, NoIfMatch bool // ignore the condition, like a server that does not support it
	RejectConditions         bool // fail every Put with ErrConditions, so that only Overwrite works
	StaleList                bool // omit the most recently created object from listings
}

// Fail sets the faults for subsequent requests. The zero Faults disables fault injection.
func (e *Endpoint) Fail(f Faults) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faults, e.random = f, rand.New(rand.NewPCG(f.Seed, 0))
}

// Settle executes all delayed Puts.
func (e *Endpoint) Settle() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range e.late {
		_, _ = e.put(l.key, l.content, l.sum, l.condition) // the caller already received an error
	}
	e.late = nil
}

type latePut struct {
	after     int // request count at which the Put is executed
	key       string
	content   []byte
	sum       uint32
	condition *bucket.Condition // nil for Overwrite
}

// request counts a request, executes the delayed Puts that are due, and returns the error to inject
// before the request has any effect. The caller must hold e.mu.
func (e *Endpoint) request() (wait time.Duration, err error) {
	e.requests++
	rest := e.late[:0]
	for _, l := range e.late {
		if l.after > e.requests {
			rest = append(rest, l)
			continue
		}
		_, _ = e.put(l.key, l.content, l.sum, l.condition)
	}
	e.late = rest
	if e.happens(e.faults.Final) {
		return 0, e.pick(fmt.Errorf("%w: 403", bucket.ErrDenied), fmt.Errorf("%w: 507", bucket.ErrNoRoom))
	}
	if !e.happens(e.faults.Passing) {
		return 0, nil
	}
	if e.happens(0.1) {
		wait = cmp.Or(e.faults.Stall, 30*time.Second)
	}
	return wait, e.pick(errServer, fmt.Errorf("%w: 503", bucket.ErrSlowDown), fmt.Errorf("%w: 429", bucket.ErrSlowDown),
		fmt.Errorf("%w: 400", bucket.ErrExpired), fmt.Errorf("%w: connection refused", bucket.ErrUnavailable), fmt.Errorf("%w: connection reset", bucket.ErrUnavailable))
}

var errServer = fmt.Errorf("%w: 500", bucket.ErrUnavailable)

func (e *Endpoint) happens(chance float64) bool { return chance > 0 && e.random.Float64() < chance }

func (e *Endpoint) pick(errs ...error) error { return errs[e.random.IntN(len(errs))] }

// begin starts a request and may fail it before it has any effect. On success, it returns with e.mu
// held.
func (e *Endpoint) begin(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	e.mu.Lock()
	wait, err := e.request()
	if err == nil {
		return nil
	}
	e.mu.Unlock()
	if wait == 0 {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait):
		return fmt.Errorf("%w: no data received for %v", bucket.ErrUnavailable, wait)
	}
}

// corruptRead may replace the result of a Get with wrong data. o and found are the correct result.
func (e *Endpoint) corruptRead(key string, o object, found bool) (object, bool) {
	if !found || !e.happens(e.faults.Content) {
		return o, found
	}
	switch e.random.IntN(5) {
	case 0: // truncate the object
		o.content = o.content[:e.random.IntN(len(o.content)+1)]
	case 1:
		if len(o.content) > 0 {
			o.content = append([]byte(nil), o.content...)
			o.content[e.random.IntN(len(o.content))] ^= 1 << e.random.IntN(8)
		}
	case 2:
		if other, ok := e.objects[e.keys[e.random.IntN(len(e.keys))]]; ok {
			o.content = other.content
			o.info.Size = other.info.Size
		}
	case 3:
		if old := e.past[key]; len(old) > 0 {
			o = old[e.random.IntN(len(old))]
		}
	case 4:
		return object{}, false
	}
	return o, true
}
