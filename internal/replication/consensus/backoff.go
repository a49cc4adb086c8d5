package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A leader that is starved of CPU looks like one that is lost. Replacing it adds to the load, so its
// successor is likely to be replaced in turn. The group therefore backs off its election timeout:
//
//  1. A replica that replaces a silent leader doubles the timeout.
//  2. The leader's heartbeats carry the timeout, because a replica that was replaced is reopened and
//     loses its own.
//  3. A follower forgets a silent leader as early as ever, so that it grants votes. It only delays its
//     own campaign, and not if the leader's connection has closed (Core.Gone).
//  4. The timeout is halved after calmTicks in which the leader was never silent for half of it.

const (
	maxElectionTicks = 16 * ElectionTicks
	calmTicks        = 1200
)

// backoff is the state of the election timeout.
type backoff struct {
	ticks  uint64 // the election timeout
	needed uint64 // the last tick at which the timeout changed or proved necessary
	// leader is the latest leader, whose term is term. It stays set when Raft forgets that leader, and is 0 if
	// the leader is known to be gone.
	leader, term uint64
}

// follow records the leader that Raft has just reported.
func (b *backoff) follow(c *Core) {
	if c.leads && b.leader != 0 && b.leader != c.id && c.ticks-c.alive >= b.ticks {
		b.ticks, b.needed = min(2*b.ticks, maxElectionTicks), c.ticks
	}
	b.leader, b.term, c.alive = c.leader, c.raw.BasicStatus().Term, c.ticks
}

// observe records a message from a peer, before Raft processes it.
func (b *backoff) observe(c *Core, m *pb.Message) {
	if m.From != b.leader {
		return
	}
	if c.ticks-c.alive >= b.ticks/2 {
		b.needed = c.ticks
	}
	if m.Type == pb.MsgHeartbeat && m.LogTerm > b.ticks {
		b.ticks, b.needed = min(m.LogTerm, maxElectionTicks), c.ticks
	}
}

// annotate adds the timeout to a heartbeat, in a field that Raft does not use there.
func (b *backoff) annotate(m *pb.Message) {
	if m.Type == pb.MsgHeartbeat && b.ticks > ElectionTicks {
		m.LogTerm = b.ticks
	}
}

func (b *backoff) tick(c *Core) {
	if c.ticks-b.needed >= calmTicks {
		b.ticks, b.needed = max(b.ticks/2, ElectionTicks), c.ticks
	}
}

// waits reports whether this voter delays its campaign for a leader that may only be busy.
func (b *backoff) waits(c *Core) bool {
	follows := b.leader != 0 && b.leader != c.id && b.term == c.term
	return b.ticks > ElectionTicks && follows && c.ticks-c.alive < b.ticks && slices.Contains(c.Members().Voters, c.id)
}
