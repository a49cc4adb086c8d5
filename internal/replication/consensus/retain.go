package consensus

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
)

// This file handles compaction of the in-memory log, and restarting the log after a state transfer.

// Empty reports whether this replica has no log.
func (c *Core) Empty() bool { return c.log.base == 0 && c.log.last() == 0 }

// snapshot returns the Raft snapshot for a peer that needs compacted entries. It contains only the
// index, term and membership; the driver transfers the state itself (see Restore).
func (c *Core) snapshot() pb.Snapshot {
	at := c.membersAt(c.delivered)
	term, _ := c.log.Term(c.delivered)
	return pb.Snapshot{Metadata: pb.SnapshotMetadata{Index: c.delivered, Term: term, ConfState: *at}}
}

// At returns the term and the membership at an index that this replica has applied.
func (c *Core) At(index uint64) (term uint64, members *pb.ConfState, err error) {
	term, err = c.log.Term(index)
	return term, c.membersAt(index), err
}

// State is the Raft metadata that a replica needs to continue the log after an index.
type State struct {
	Index, Term uint64
	Terms       []TermStart // term history up to Index
	Members     *pb.ConfState
	Acceptance  record.Acceptance
}

// Restore reports that the driver has installed a transferred state, after a MsgSnap showed that
// the leader's log no longer reaches back to this replica's. The log continues after the state's
// index.
func (c *Core) Restore(at State) error {
	if at.Index <= c.delivered {
		return nil
	}
	if c.Alone() {
		return errAlone
	}
	a := at.Acceptance
	meta := pb.SnapshotMetadata{Index: at.Index, Term: at.Term, ConfState: *at.Members}
	m := pb.Message{Type: pb.MsgSnap, To: c.id, From: c.leader, Term: c.raw.BasicStatus().HardState.Term,
		Snapshot: &pb.Snapshot{Metadata: meta}}
	c.acceptance = a
	c.stream.skip(a)
	c.stream.review(a)
	c.restoring = at.Terms
	return c.raw.Step(m)
}

// presentTicks is how long a peer counts as available after its last message. Raft's RecentActive
// is unsuitable, because each quorum check resets it for all peers.
const presentTicks = 4 * ElectionTicks

// SilentTicks returns the number of ticks since the last message from a peer, or since the Core was
// created if there was none.
func (c *Core) SilentTicks(peer uint64) int {
	return int(c.ticks + presentTicks - max(c.presentUntil[peer], presentTicks))
}

// keepHint is the index from which the leader of a term wants its followers to keep their logs; 0 for none.
type keepHint struct{ term, from uint64 }

// firstToKeep returns the first index that the owner's replica may lack, or 0 if that is of no use to a follower.
// The follower may have to take over for an owner that this leader cannot reach, and a state transfer would
// restart that owner.
func (c *Core) firstToKeep(follower uint64) (from uint64) {
	switch owner := c.proposals.proposer; owner {
	case c.id, follower:
	case 0: // an owner that has been cut off since it led lacks only the empty entries of later leaders
		for from = c.log.last() + 1; from > c.log.base+1 && len(c.log.entries[from-c.log.base-2].Data) == 0; {
			from--
		}
	default:
		c.EachFollower(func(id, match uint64) {
			if id == owner && slices.Contains(c.Members().Voters, id) {
				from = match + 1
			}
		})
	}
	return from
}

// Compact discards the log up to an applied index, except for entries that a follower still needs.
// For unavailable followers it keeps no more than most entries. An available follower that lags or
// is receiving a state transfer pins the entries it needs, until the driver calls Forget.
func (c *Core) Compact(applied uint64, most int) {
	absent, present := applied, applied
	if c.leads && !c.Alone() {
		c.raw.WithProgress(func(id uint64, _ raft.ProgressType, p raftProgress) {
			switch {
			case id == c.id:
			// A state transfer to this peer may be at any index in the current log.
			case c.ticks < c.presentUntil[id]:
				present = min(present, p.Match)
			default:
				absent = min(absent, p.Match)
			}
		})
	} else if keep := c.hints.keep; !c.leads && keep.term < c.term {
		absent = 0
	} else if !c.leads && keep.from != 0 {
		present = min(present, keep.from-1)
	}
	if last := c.log.last(); last > uint64(most) {
		absent = max(absent, min(applied, last-uint64(most)))
	}
	c.Forget(min(absent, present))
}

// Forget discards the log up to an applied index, even if followers still need those entries.
func (c *Core) Forget(applied uint64) {
	c.compact(applied)
	for len(c.members) > 1 && c.members[1].index <= c.log.base {
		c.members = c.members[1:]
	}
}

// compact discards the start of the log, but keeps its term history.
func (c *Core) compact(upTo uint64) {
	if upTo > c.log.base && upTo <= c.log.last() {
		c.history = c.Terms(upTo)
	}
	c.log.compact(upTo)
}

// Base returns the index before the first entry in memory.
func (c *Core) Base() uint64 { return c.log.base }

// Entries returns the entries in memory, oldest first.
func (c *Core) Entries() []pb.Entry { return c.log.entries }

// Delivered returns the last index that Ready has output as committed, and the acceptance state at
// that index.
func (c *Core) Delivered() (uint64, record.Acceptance) { return c.delivered, c.acceptance }

// Hard returns the current hard state.
func (c *Core) Hard() HardState {
	return HardState{c.log.hard.Term, c.log.hard.Vote, c.log.hard.Commit}
}

// EachFollower calls visit with the last index that each follower of this leader has acknowledged.
func (c *Core) EachFollower(visit func(id, match uint64)) {
	if !c.leads || c.Alone() {
		return
	}
	c.raw.WithProgress(func(id uint64, _ raft.ProgressType, p raftProgress) {
		if id != c.id {
			visit(id, p.Match)
		}
	})
}

// AppendAfter returns an append of up to n entries after an index, for a follower. It fails unless
// this replica leads in the given term and has that index in memory.
func (c *Core) AppendAfter(to, index, n, term uint64) (m *pb.Message, ok bool) {
	logTerm, err := c.log.Term(index)
	if err != nil || !c.leads || c.term != term {
		return nil, false
	}
	from, end := index-c.log.base, min(index+n, c.log.last())-c.log.base
	return &pb.Message{Type: pb.MsgApp, To: to, From: c.id, Term: term, Index: index, LogTerm: logTerm,
		Entries: c.log.entries[from:end:end], Commit: c.log.hard.Commit}, true
}

// BaseTerm returns the term of the entry at Base.
func (c *Core) BaseTerm() uint64 { return c.log.term }

// trimCommitted removes from an append the entries that this replica has already committed, for
// example from a retained log. Raft would ignore the whole message, and then reject each append
// that the leader has sent after it.
func (c *Core) trimCommitted(m pb.Message) pb.Message {
	if m.Type != pb.MsgApp || len(m.Entries) < 2 {
		return m
	}
	if commit := c.raw.BasicStatus().Commit; m.Index < commit && commit-m.Index < uint64(len(m.Entries)) {
		n := commit - m.Index
		m.Index, m.LogTerm, m.Entries = commit, m.Entries[n-1].Term, m.Entries[n:]
	}
	return m
}
