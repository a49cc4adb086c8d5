package replication

import (
	"context"

	"github.com/remora-storage/remora/sidecar/replication/catchup"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
)

// replacedBy tells that a peer's state has taken the place of the one that was opened.
func (g *Group) stateReplaced() bool { st := g.Status(); return st.Replaced && !st.ReplacingState }

// core is the protocol, for a simulation in which nothing else runs meanwhile.
func (g *Group) core() (core *consensus.Core) {
	g.log.Inspect(func(c *consensus.Core) { core = c })
	return core
}

// BoundTable has the replica take fewer bytes of records from others.
func (g *Group) BoundTable(bytes int64) { g.log.LimitTable(bytes) }

// Lead has the replica ask to lead.
func (g *Group) Lead() { g.log.Step((*consensus.Core).Campaign) }

// HandOver has the leader, if this replica is it, hand over.
func (g *Group) HandOver(to uint64) { g.log.Step(func(core *consensus.Core) { core.Transfer(to) }) }

// LogBase is the index before the first entry that the replica has in memory.
func (g *Group) LogBase() (base uint64) {
	g.log.Inspect(func(core *consensus.Core) { base = core.Base() })
	return base
}

// Tick advances the clock of a replica whose caller ticks.
func (g *Group) Tick() { g.tick() }

// BeCaughtUp has the replica try to be caught up by a copy of the leader's state, as if it had just been told
// that it lacks something.
func (g *Group) BeCaughtUp() {
	g.log.Restore.SetCopying(true)
	g.log.Restore.Request()
}

// Serve is as if a peer began to fetch the state; the function that it returns ends that.
func (g *Group) Serve() (done func()) { return g.log.Restore.Serve() }

// Review has the leader look at the members now.
func (g *Group) Review() { g.log.Membership.Review() }

// Scrub reads all content of this replica, and heals what is bad.
func (g *Group) Scrub(ctx context.Context, rate int64) (catchup.Scrubbed, error) {
	return g.filler.Scrub(ctx, rate)
}
