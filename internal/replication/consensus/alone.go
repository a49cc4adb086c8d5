package consensus

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// This file implements a fast path for a group that has only ever had one member. That member is
// the leader from the start, and an entry is committed as soon as it is durable. Raft gives the
// same result with one voter, but skipping its elections and messages halves the cost. The log is a
// valid Raft log of term 1, so Open can hand it to Raft when other members are about to join.

// AloneTerm is the term of a group that has always had one member.
const AloneTerm = 1

var errAlone = errors.New("the replica group has only one member")

// Alone reports whether the group has only ever had this one member.
func (c *Core) Alone() bool { return c.raw == nil }

func (c *Core) beAlone() {
	c.leader, c.leads, c.term = c.id, true, AloneTerm
	c.log.hard.Term, c.log.hard.Vote = AloneTerm, c.id
}

// Open hands the log over to Raft and starts an election, so that other members can join. The
// driver must already have stored the membership durably.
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

// busy reports whether Raft has pending work for Ready.
func (c *Core) busy() bool { return !c.Alone() && c.raw.HasReady() }

// appendAlone appends entries to the log of a single-member group.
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

// readyAlone implements Ready for a single-member group: it outputs the committed entries and a
// write for the new entries.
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

// wroteAlone commits the entries of a write that has become durable.
func (c *Core) wroteAlone(w Write) {
	if n := len(w.Entries); n > 0 {
		c.log.hard.Commit = max(c.log.hard.Commit, w.Entries[n-1].Index)
	}
}
