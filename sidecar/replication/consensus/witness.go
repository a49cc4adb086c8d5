package consensus

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// witnessTicks is the factor by which a witness slows its election clock while it has no leader.
const witnessTicks = 8

// shouldTickRaft reports whether the current tick advances Raft's clock. When the leader stops
// responding, a witness slows its clock so that the other voters campaign first. It still forgets
// the old leader after the normal election timeout, so that it can grant their votes.
func (c *Core) shouldTickRaft() bool {
	if !c.witness || c.leads {
		return true
	}
	elapsed := c.ticks - c.alive
	if elapsed == ElectionTicks-1 && c.leader != 0 {
		_ = c.raw.ForgetLeader() // a no-op for a candidate, which has no leader
	}
	return elapsed < ElectionTicks-1 || elapsed%witnessTicks == 0
}

// AppendCommitted appends committed entries that came from any peer, as if the leader had sent
// them.
func (c *Core) AppendCommitted(m *pb.Message) error {
	n := len(m.Entries)
	if c.leader == 0 || c.leads || n == 0 {
		return fmt.Errorf("cannot append %d committed entries: need at least one entry and a remote leader", n)
	}
	hard := c.raw.BasicStatus().HardState
	app := pb.Message{Type: pb.MsgApp, To: c.id, From: c.leader, Term: hard.Term,
		Index: m.Index, LogTerm: m.LogTerm, Entries: m.Entries, Commit: m.Entries[n-1].Index}
	// Trim the entries that are already committed, or Raft would ignore the whole message.
	if app.Index < hard.Commit {
		known := min(hard.Commit-app.Index, uint64(n))
		app.Index, app.LogTerm, app.Entries = m.Entries[known-1].Index, m.Entries[known-1].Term, m.Entries[known:]
	}
	return c.raw.Step(app)
}

// Log returns the term of the index after, and the committed entries in memory that follow it,
// limited to most entries.
func (c *Core) Log(after uint64, most int) (term uint64, entries []pb.Entry, err error) {
	if term, err = c.log.Term(after); err != nil || after >= c.delivered {
		return term, nil, err
	}
	to := min(c.delivered, after+uint64(most))
	return term, c.log.entries[after-c.log.base : to-c.log.base], nil
}
