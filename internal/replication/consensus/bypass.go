package consensus

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Ready returns an entry only when it is also durable on the local disk. If that disk falls behind a
// quorum of other replicas, the owner bypasses it: a record is acknowledged as soon as it is committed.
// It is still applied only after the local sync.

// bypassTicks is how long the local disk is bypassed after it has last been behind.
const bypassTicks = 100

// bypass follows the commit index ahead of the local disk.
type bypass struct {
	commit uint64 // the commit index at the previous tick
	until  uint64 // tick

	index      uint64
	acceptance record.Acceptance // at index
}

func (b *bypass) tick(c *Core) {
	if b.commit > c.delivered && len(c.stream.entries) > 0 && !c.Alone() {
		b.until = c.ticks + bypassTicks
	}
	b.commit = c.log.hard.Commit
}

// BypassesDisk reports whether the local disk has recently been a whole tick behind the quorum.
func (c *Core) BypassesDisk() bool { return c.ticks < c.bypass.until }

// Decided returns the commit index and its acceptance state, which may be ahead of Delivered. The driver
// must have processed Ready.
func (c *Core) Decided() (uint64, record.Acceptance) {
	b := &c.bypass
	if b.index <= c.delivered {
		b.index, b.acceptance = c.delivered, c.acceptance
	}
	for ; b.index < min(c.log.hard.Commit, c.log.last()); b.index++ {
		e := &c.log.entries[b.index-c.log.base]
		if e.Type != pb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		kind, name, err := DecodeName(e.Data)
		if err != nil {
			break // Ready reports the error
		}
		if b.acceptance.Step(kind, name) {
			c.stream.moved = c.ticks
		}
	}
	return b.index, b.acceptance
}

// Undecided returns the number of ticks for which the owner has been waiting for the group, as opposed to
// the local disk that it bypasses.
func (c *Core) Undecided() uint64 {
	n, elapsed := c.Unaccepted()
	if n > 0 && c.bypass.index > c.delivered && c.bypass.acceptance.Includes(c.stream.entries[n-1].Name) {
		return 0
	}
	return elapsed
}
