package consensus

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// witnessTicks of the group are one of a witness that hears of no leader.
const witnessTicks = 8

// hasty tells whether Raft's clock goes on with this tick. That of a witness slows down when the leader is silent: the others ask to lead
// first. It lets them: after ElectionTicks it does not believe in the old leader any more than they do.
func (c *Core) shouldTickRaft() bool {
	if !c.witness || c.leads {
		return true
	}
	elapsed := c.ticks - c.alive
	if elapsed == ElectionTicks-1 && c.leader != 0 {
		_ = c.raw.ForgetLeader() // a candidate knows none
	}
	return elapsed < ElectionTicks-1 || elapsed%witnessTicks == 0
}

// Behind gives entries of the group's log that are committed, from whoever has them, to this replica, as if the leader had sent them.
func (c *Core) AppendCommitted(m *pb.Message) error {
	n := len(m.Entries)
	if c.leader == 0 || c.leads || n == 0 {
		return fmt.Errorf("cannot append %d committed entries: need at least one entry and a remote leader", n)
	}
	hard := c.raw.BasicStatus().HardState
	app := pb.Message{Type: pb.MsgApp, To: c.id, From: c.leader, Term: hard.Term,
		Index: m.Index, LogTerm: m.LogTerm, Entries: m.Entries, Commit: m.Entries[n-1].Index}
	if app.Index < hard.Commit { // Raft would ignore all of the message
		known := min(hard.Commit-app.Index, uint64(n))
		app.Index, app.LogTerm, app.Entries = m.Entries[known-1].Index, m.Entries[known-1].Term, m.Entries[known:]
	}
	return c.raw.Step(app)
}

// Log returns the committed entries behind an index that are in memory, at most so many, with the index's term.
func (c *Core) Log(after uint64, most int) (term uint64, entries []pb.Entry, err error) {
	if term, err = c.log.Term(after); err != nil || after >= c.delivered {
		return term, nil, err
	}
	to := min(c.delivered, after+uint64(most))
	return term, c.log.entries[after-c.log.base : to-c.log.base], nil
}
