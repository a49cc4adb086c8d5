package faulty

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Faults are the chances, from 0 to 1, that a request meets a fault of each kind.
type Faults struct {
	Seed uint64 // of all that is random; the same requests, one after another, meet the same faults

	Passing float64 // the next try may succeed: 500, 503, 429, credentials that ran out, a connection that is refused, reset or stalled
	Final   float64 // somebody has to do something: 403, 507
	Lost    float64 // a Put or Delete is carried out, once or twice, and its answer lost, or that of the second time comes
	Late    float64 // a Put is answered with an error, and carried out up to a hundred requests later
	Content float64 // a Get returns a part, a flipped bit, another object's bytes, an older object or none; a Head has no checksum

	Stall time.Duration // how long a request that stalls says nothing; 0 is 30 s

	Quota int64 // every Put fails with ErrNoRoom while the objects have this many bytes or more; 0: none

	NoIfNoneMatch, NoIfMatch bool // as with a server that does not know the condition
}

// Fail makes requests fail from now on, and as in the zero Faults not any more.
func (e *Endpoint) Fail(f Faults) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faults, e.random = f, rand.New(rand.NewPCG(f.Seed, 0))
}

// Settle carries out every Put that is late.
func (e *Endpoint) Settle() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range e.late {
		_, _ = e.put(l.key, l.content, l.sum, l.condition) // nobody waits for the answer
	}
	e.late = nil
}

type latePut struct {
	after     int // requests
	key       string
	content   []byte
	sum       uint32
	condition bucket.Condition
}

// request counts one, carries out what is late, and returns the error with which it fails before it does anything. It is called with mu.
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

// begin lets a request fail before it does anything. Without an error, it returns with mu held.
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

// spoil makes a Get return something else. o is what is there, if found.
func (e *Endpoint) corruptRead(key string, o object, found bool) (object, bool) {
	if !found || !e.happens(e.faults.Content) {
		return o, found
	}
	switch e.random.IntN(5) {
	case 0: // the rest is missing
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
