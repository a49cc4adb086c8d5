package consensus

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The only member of a group leads from the start, and what it has made durable is committed. This is what Raft comes to with one voter, and
// without its elections and messages it costs half as much. The log is one that Raft could have written, in its first term: Open lets Raft
// go on with it, when others are to join.

// AloneTerm is the term of a group that has always had one member.
const AloneTerm = 1

var errAlone = errors.New("the replica group has only one member")

// Alone tells that the group has no other member, and never had.
func (c *Core) Alone() bool { return c.raw == nil }

func (c *Core) beAlone() {
	c.leader, c.leads, c.term = c.id, true, AloneTerm
	c.log.hard.Term, c.log.hard.Vote = AloneTerm, c.id
}

// Open lets others join: Raft takes the log over, and elects this replica. The driver has made durable who the members are.
func (c *Core) Open() error {
	if !c.Alone() {
		return nil
	}
	if err := c.startRaft(); err != nil {
		return err
	}
	c.leader, c.leads, c.proposals.tailTerm = 0, false, 0
	c.stream.next = 0
	c.Campaign()
	return nil
}

// busy tells whether Raft has something for Ready.
func (c *Core) busy() bool { return !c.Alone() && c.raw.HasReady() }

// appendAlone puts entries behind the log.
func (c *Core) appendAlone(fresh []pb.Entry) error {
	for i := range fresh {
		fresh[i].Index, fresh[i].Term = c.log.last()+1+uint64(i), AloneTerm
	}
	if err := c.log.append(fresh); err != nil {
		return err
	}
	c.unwritten += len(fresh)
	c.proposals.fresh = fresh
	return nil
}

// readyAlone gives what is committed, and writes what is new.
func (c *Core) readyAlone(out *Output) error {
	if from, to := c.delivered-c.log.base, c.log.hard.Commit-c.log.base; from < to {
		c.commitAll(c.log.entries[from:to], out)
	}
	c.flush()
	if n := uint64(len(c.log.entries)); c.unwritten > 0 && c.failed == nil {
		out.Writes = append(out.Writes, Write{Entries: c.log.entries[n-uint64(c.unwritten) : n : n], Urgent: true})
		c.unwritten = 0
	}
	return c.failed
}

// wroteAlone commits what is durable.
func (c *Core) wroteAlone(w Write) {
	if n := len(w.Entries); n > 0 {
		c.log.hard.Commit = max(c.log.hard.Commit, w.Entries[n-1].Index)
	}
}
