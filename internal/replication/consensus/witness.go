package consensus

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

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
