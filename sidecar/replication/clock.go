package replication

import (
	"time"

	"github.com/remora-storage/remora/sidecar/replication/consensus"
)

const (
	quiesceFactor = 20  // times slower runs the clock of a group that rests
	aloneTicks    = 10  // are done at once where nobody else goes by this replica's clock
	sampleTicks   = 8   // between two looks at the disk's room
	reloadTicks   = 200 // after which placed content that could not be read is tried again
)

// hasClock tells whether the group goes on by itself.
func (g *Group) hasClock() bool { return g.replica.Peers.Tick > 0 }

// tick advances the group's clock.
func (g *Group) tick() {
	if g.ticks++; g.ticks%sampleTicks == 1 {
		g.sampleFreeSpace()
		g.trimRetained()
		g.sampleProgress()
	}
	if g.ticks%reloadTicks == 0 {
		if _, release, err := g.Hold(g.ctx); err == nil {
			g.log.LoadPlaced(g.replica.Applied())
			release()
		}
	}
	g.log.Tick()
}

// pace is after how long the clock advances, and by how many ticks.
func (g *Group) pace() (time.Duration, int) {
	switch tick := g.replica.Peers.Tick; {
	case g.log.Rest.Resting():
		// All leaders at one moment and all followers at another, so that a process wakes twice for all of them.
		period, now := quiesceFactor*consensus.HeartbeatTicks*tick, time.Duration(time.Now().UnixNano())
		if !g.log.Status().Leads {
			now += period / 2
		}
		return period - now%period, consensus.HeartbeatTicks
	case g.log.OnlyMember():
		return aloneTicks * tick, aloneTicks
	default:
		return tick, 1
	}
}

// runClock ticks until the group is closed.
func (g *Group) runClock() {
	every, ticks := g.replica.Peers.Tick, 1
	clock := time.NewTicker(every)
	defer clock.Stop()
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-g.log.Rest.Woken():
		case <-clock.C:
			for range ticks {
				g.tick()
			}
		}
		before := every
		if every, ticks = g.pace(); every != before {
			clock.Reset(every)
		}
	}
}
