package remote

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

const faultsPerSimulation = 12

// TestSimulationOfCaches is TestSimulation with calls that mostly hit a cache. A change follows each fault, and
// changes are far enough apart for their inodes to be granted again.
func TestSimulationOfCaches(t *testing.T) {
	var calls, hits, recalls, expired, runs int
	for seed := range longtest.Seeds(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{world: newUnownedWorld(t, seed)}
			if seed%4 == 3 {
				s.grantLimit = 2
			}
			s.takeOver()
			s.setUp(seed%5 == 4)
			s.runReadMostly(s.injectCacheFault)
			s.check(seed)
			calls, hits, runs = calls+len(s.history), hits+count(s.metrics.hits), runs+1
			recalls, expired = recalls+count(s.metrics.recalls), expired+count(s.metrics.expiredLeases)
		})
	}
	t.Logf("%d calls, %d hits, %d recalls, %d expired leases", calls, hits, recalls, expired)
	require.Greater(t, hits, calls/10)
	require.Greater(t, recalls, runs)
	require.GreaterOrEqual(t, expired, runs/5)
}

func TestNoLeaseExpiresWithoutAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{world: newWorld(t, 1)}
		s.setUp(false)
		s.runReadMostly(s.idle)
		s.check(1)
		require.Positive(t, count(s.metrics.recalls))
		require.Zero(t, count(s.metrics.expiredLeases))
	})
}

func (s *simulation) upTo(ms int) time.Duration { return time.Duration(s.intN(ms)) * time.Millisecond }

func (s *simulation) runReadMostly(fault func(*pod)) {
	var calls sync.WaitGroup
	var stop atomic.Bool
	for id := range 2 * len(s.pods) {
		calls.Go(func() { s.readMostly(s.pods[id/2], &stop) })
	}
	for range faultsPerSimulation {
		time.Sleep(time.Second + s.upTo(3000))
		n := s.intN(len(s.pods))
		fault(s.pods[n])
		writer := s.pods[(n+1+s.intN(2))%len(s.pods)]
		calls.Go(func() { s.change(writer) })
		if s.intN(3) == 0 { // the change is retried
			time.Sleep(s.upTo(100))
			writer.connection((*pipeEnd).reset)
		}
	}
	time.Sleep(4 * time.Second)
	stop.Store(true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		calls.Wait()
	}()
	select {
	case <-done:
	case <-time.After(time.Hour):
		require.Fail(s.t, "the calls do not complete")
	}
}

func (s *simulation) readMostly(p *pod, stop *atomic.Bool) {
	for ; !stop.Load(); time.Sleep(s.upTo(150)) {
		time.Sleep(time.Duration(p.idleUntil.Load()) - time.Since(s.start))
		s.read(p)
	}
}

// idle pauses the calls of a pod, often for longer than its lease.
func (s *simulation) idle(p *pod) {
	d := time.Second + s.upTo(2500)
	p.idleUntil.Store(int64(time.Since(s.start) + d + 100*time.Millisecond))
	time.Sleep(d)
}

func (s *simulation) injectCacheFault(p *pod) {
	switch s.intN(13) {
	case 0: // a frozen sidecar, except that it still serves hits
		d := s.upTo(4000)
		p.connections(func(e *pipeEnd) { e.stall(d) })
	case 1:
		p.controlConnection(func(e *pipeEnd) { e.stall(s.upTo(900)) })
	case 2: // recalls overtake the replies that fill a new cache
		p.connection((*pipeEnd).reset)
		time.Sleep(s.upTo(100))
		p.connection(func(e *pipeEnd) { e.stall(900 * time.Millisecond) })
		time.Sleep(150 * time.Millisecond)
	case 3: // a lease arrives late, and nothing after it
		p.controlConnection(func(e *pipeEnd) {
			e.stall(1800 * time.Millisecond)
			time.Sleep(renewEvery + 100*time.Millisecond)
			e.peer.muted.Store(true)
		})
	case 4:
		p.controlConnection(func(e *pipeEnd) { e.muted.Store(true) })
	case 5:
		p.connections(func(e *pipeEnd) { e.peer.reset() })
	case 6: // p stays with an owner that does not know that it was replaced
		s.takeOver()
		for _, other := range s.pods {
			if other != p {
				other.connection((*pipeEnd).reset)
			}
		}
	case 7:
		s.exhaustBudget(p, s.log)
	case 10:
		p.controlConnection(func(e *pipeEnd) { []*pipeEnd{e, e.peer}[s.intN(2)].reset() })
	case 8, 9:
		s.idle(p)
	default:
		s.injectFault()
	}
}
