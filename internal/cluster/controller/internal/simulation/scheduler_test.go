package simulation

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"testing/synctest"
	"time"
)

// scheduler orders everything that happens in a run. Only gate may be called concurrently.
type scheduler struct {
	rng    *rand.Rand
	agenda []appointment // latest first
	// settle is called whenever all goroutines are blocked. It reports whether it may have woken
	// one.
	settle func() bool

	arrived  chan struct{}
	mu       sync.Mutex
	arrivals []arrival
}

type appointment struct {
	at time.Time
	do func()
}

// arrival is a goroutine that waits at a gate.
type arrival struct {
	process, request string
	delay            time.Duration
	open             chan struct{}
}

// process identifies the task that sends a request. It is a value of the request's context.
type process struct {
	name   string
	writes int
	polled bool // its last request to a sidecar was for the status
}

type processKey struct{}

func withProcess(ctx context.Context, p *process) context.Context {
	return context.WithValue(ctx, processKey{}, p)
}

func processOf(ctx context.Context) *process { return ctx.Value(processKey{}).(*process) }

// after calls do in the scheduler's goroutine. Calls that are due at the same time keep their
// order.
func (s *scheduler) after(d time.Duration, do func()) {
	at := time.Now().Add(d)
	i := sort.Search(len(s.agenda), func(i int) bool { return !s.agenda[i].at.After(at) })
	s.agenda = slices.Insert(s.agenda, i, appointment{at, do})
}

// gate blocks until it is the caller's turn, and reports false if dead is closed first. The turn
// lasts until the caller blocks again. Concurrent requests of one process must have different
// descriptions.
func (s *scheduler) gate(ctx context.Context, dead <-chan struct{}, request string, delay time.Duration) bool {
	a := arrival{processOf(ctx).name, request, delay, make(chan struct{})}
	s.mu.Lock()
	s.arrivals = append(s.arrivals, a)
	s.mu.Unlock()
	select {
	case s.arrived <- struct{}{}:
	default:
	}
	select {
	case <-a.open:
		return true
	case <-dead:
		return false
	}
}

// sleep lets simulated time pass.
func (s *scheduler) sleep(d time.Duration) {
	end, timer := time.Now().Add(d), time.NewTimer(d)
	defer timer.Stop()
	for {
		if synctest.Wait(); s.settle() {
			continue
		}
		s.admit()
		next, last := appointment{at: end}, len(s.agenda)-1
		if last >= 0 && !s.agenda[last].at.After(end) {
			next = s.agenda[last]
		}
		switch wait := time.Until(next.at); {
		case wait > 0: // a timer of the controller may fire first
			timer.Reset(wait)
			select {
			case <-timer.C:
			case <-s.arrived:
			}
		case next.do == nil:
			return
		default:
			s.agenda = s.agenda[:last]
			next.do()
		}
	}
}

// admit gives the goroutines at the gates their turns, in an order that does not depend on their
// arrival.
func (s *scheduler) admit() {
	select {
	case <-s.arrived:
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(s.arrivals, func(a, b arrival) int {
		return cmp.Or(cmp.Compare(a.process, b.process), cmp.Compare(a.request, b.request))
	})
	for _, a := range s.arrivals {
		s.after(a.delay+s.latency(), func() { close(a.open) })
	}
	s.arrivals = s.arrivals[:0]
}

// latency returns the duration of a request. A few are slow enough for users and nodes to act
// meanwhile.
func (s *scheduler) latency() time.Duration {
	switch n := s.rng.IntN(100); {
	case n < 80:
		return 0
	case n < 98:
		return s.between(time.Millisecond, 50*time.Millisecond)
	}
	return s.between(100*time.Millisecond, 3*time.Second)
}

func (s *scheduler) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.rng.Int64N(int64(most-least)+1))
}

// chance returns true in the given percentage of calls.
func (s *scheduler) chance(percent int) bool { return s.rng.IntN(100) < percent }

// oneOf returns a random choice, or the zero value if there is none.
func oneOf[T any](w *world, choices ...T) (none T) {
	if len(choices) == 0 {
		return none
	}
	return choices[w.rng.IntN(len(choices))]
}
