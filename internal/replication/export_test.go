package replication

import (
	"context"

	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// stateReplaced reports whether a state transfer has completed since the replica was opened.
func (g *Group) stateReplaced() bool { st := g.Status(); return st.Replaced && !st.ReplacingState }

// core returns the Raft core without locking. It is safe only in a simulation, where nothing runs
// concurrently.
func (g *Group) core() (core *consensus.Core) {
	g.log.Inspect(func(c *consensus.Core) { core = c })
	return core
}

// BoundTable limits the bytes of records from peers that the replica holds in memory.
func (g *Group) BoundTable(bytes int64) { g.log.LimitTable(bytes) }

// Lead makes the replica campaign.
func (g *Group) Lead() { g.log.Step((*consensus.Core).Campaign) }

// HandOver transfers leadership to another replica, if this replica is the leader.
func (g *Group) HandOver(to uint64) { g.log.Step(func(core *consensus.Core) { core.Transfer(to) }) }

// LogBase returns the index before the first entry that the replica has in memory.
func (g *Group) LogBase() (base uint64) {
	g.log.Inspect(func(core *consensus.Core) { base = core.Base() })
	return base
}

// Tick advances the clock of a replica that has no clock of its own.
func (g *Group) Tick() { g.tick() }

// BeCaughtUp makes the replica attempt a state transfer, as if it had just received a MsgSnap.
func (g *Group) BeCaughtUp() {
	g.log.Restore.SetCopying(true)
	g.log.Restore.Request()
}

// Serve simulates a state transfer to a peer, which lasts until done is called.
func (g *Group) Serve() (done func()) { return g.log.Restore.Serve() }

// Review makes the leader review the membership now.
func (g *Group) Review() { g.log.Membership.Review() }

// Scrub reads all content of this replica, and repairs corrupt blocks.
func (g *Group) Scrub(ctx context.Context, rate int64) (catchup.Scrubbed, error) {
	return g.filler.Scrub(ctx, rate)
}
