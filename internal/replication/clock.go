package replication

import (
	"time"

	"github.com/remora-storage/remora/internal/replication/consensus"
)

const (
	quiesceFactor = 20  // slowdown of the clock of a quiesced group
	aloneTicks    = 10  // ticks that a single-member group runs per wakeup
	sampleTicks   = 8   // ticks between two samples of the disk's free space
	reloadTicks   = 200 // ticks between two attempts to load placed content
)

// hasClock reports whether the group runs its own clock. Otherwise the caller drives the ticks.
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

// pace returns the delay until the clock next advances, and the number of ticks to run then.
func (g *Group) pace() (time.Duration, int) {
	switch tick := g.replica.Peers.Tick; {
	case g.log.Rest.Resting():
		// Align all quiesced leaders to one instant and all quiesced followers to another, so that
		// the process wakes only twice per period for all of its groups.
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
