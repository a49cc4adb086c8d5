package replication

import (
	mrand "math/rand/v2"
	"time"
)

// This file simulates slow followers, and the flow control that they cause.

// simMaxQueue is the backlog beyond which a slow link drops messages, like the transport's queue.
const simMaxQueue = time.Second

// slowSoon periodically limits the links to a random node, or delays its apply loop, for a while.
// It has its own random number generator, so that it does not change which other faults occur.
func (s *sim) slowSoon(rng *mrand.Rand) {
	s.after(time.Duration(200+rng.IntN(1300))*time.Millisecond, func() {
		if s.healing {
			return
		}
		n := s.nodes[rng.IntN(len(s.nodes))]
		if rng.IntN(3) > 0 {
			n.linkRate.Store(8 << 10 << rng.IntN(8)) // owners write 100 to 800 KiB/s
			s.fault("slow link", "to node %d, %d bytes per second", n.id, n.linkRate.Load())
		} else {
			n.applyPause = time.Duration(100+rng.IntN(900)) * time.Millisecond
			s.fault("slow apply", "node %d, %v for each batch", n.id, n.applyPause)
		}
		s.after(time.Duration(300+rng.IntN(2700))*time.Millisecond, func() {
			if !s.healing {
				n.fullSpeed()
			}
		})
		s.slowSoon(rng)
	})
}

func (n *simNode) fullSpeed() {
	n.linkRate.Store(0)
	n.applyPause = 0
}

// transferTime returns how long the node takes to receive the given number of bytes. The node may
// be nil.
func (n *simNode) transferTime(bytes int) time.Duration {
	if n == nil {
		return 0
	}
	rate := n.linkRate.Load()
	if rate == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(rate)
}

// throttled is Group.Throttle on the node's simulated clock. Instead of waiting, the simulated
// owner skips the write.
func (o *simOwner) throttled() bool {
	s, throttle := o.l.s, &o.l.group.log.Throttle
	tick := time.Duration(float64(s.plan.tick) / o.l.n.clock)
	if !throttle.Limited() || throttle.Delay(time.Now(), tick) <= 0 {
		return false
	}
	s.worked("writes throttled", 1)
	return true
}
