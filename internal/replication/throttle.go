package replication

import "time"

// Throttle blocks while flow control slows the owner down for a lagging follower, and reports
// whether it blocked. It is called before Admit. The caller must hold no lock.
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

// CommittedBytes returns the total size of the records committed since the group was opened.
func (g *Group) CommittedBytes() int64 { return g.log.Position().CommittedBytes }
