package replication

import "time"

// Throttle waits while flow control holds the owner back for a follower that lags, and reports
// whether it waited. It is called before Admit. The caller holds no lock.
func (g *Group) Throttle() (waited bool) {
	if !g.log.Throttle.Limited() || !g.hasClock() {
		return false
	}
	for {
		delay := g.log.Throttle.Delay(time.Now(), g.replica.Peers.Tick)
		if delay <= 0 {
			return waited
		}
		select {
		case <-time.After(delay):
			waited = true
		case <-g.ctx.Done():
			return waited
		}
	}
}
