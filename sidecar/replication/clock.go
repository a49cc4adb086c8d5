package replication

import (
	"time"
)

const (
	lookTicks   = 8   // between two looks at the disk's room
	reloadTicks = 200 // after which placed content that could not be read is tried again
)

// hasClock tells whether the group goes on by itself.
func (g *Group) hasClock() bool { return g.replica.Peers.Tick > 0 }

// tick advances the group's clock.
func (g *Group) tick() {
	if g.ticks++; g.ticks%lookTicks == 1 {
		g.lookForRoom()
	}
	if g.ticks%reloadTicks == 0 {
		if _, release, err := g.Hold(g.ctx); err == nil {
			g.log.LoadPlaced(g.replica.Applied())
			release()
		}
	}
	g.log.Tick()
}

// restTicks are done at once where nobody else goes by this replica's clock: a process that wakes for each
// costs more than all they do.
const restTicks = 10

// runClock ticks.
func (g *Group) runClock() {
	every := g.replica.Peers.Tick
	clock := time.NewTicker(every)
	defer clock.Stop()
	for due := 1; ; {
		select {
		case <-g.ctx.Done():
			return
		case <-clock.C:
		}
		for range due {
			g.tick()
		}
		before := due
		if due = 1; g.log.OnlyMember() {
			due = restTicks
		}
		if due != before {
			clock.Reset(time.Duration(due) * every)
		}
	}
}
