package consensus

import (
	pb "go.etcd.io/raft/v3/raftpb"
)

// TermStart records that the log entries from Index up to the next TermStart belong to Term.
type TermStart struct{ Index, Term uint64 }

// maxTerms is the number of most recent terms that the term history keeps.
const maxTerms = 32

// Terms returns the term history of the log up to an index, oldest first. The history includes
// compacted entries, for up to maxTerms terms.
//
// By Raft's log matching property, two logs with the same term at an index are identical up to that
// index. Given the term history of a fully committed log, a replica can therefore determine how
// much of its own log is committed (see CommitMatching).
func (c *Core) Terms(upTo uint64) []TermStart {
	var terms []TermStart
	for _, t := range c.history {
		if t.Index <= min(upTo, c.log.base) {
			terms = append(terms, t)
		}
	}
	if len(terms) == 0 && c.log.base <= upTo {
		terms = append(terms, TermStart{c.log.base, c.log.term})
	}
	for _, e := range c.log.entries {
		if e.Index > upTo {
			break
		}
		if len(terms) == 0 || terms[len(terms)-1].Term != e.Term {
			terms = append(terms, TermStart{e.Index, e.Term})
		}
	}
	return terms[max(0, len(terms)-maxTerms):]
}

// CommitMatching takes the term history of the group's log up to the committed index upTo, and
// commits the longest prefix of this replica's log that matches that history.
func (c *Core) CommitMatching(terms []TermStart, upTo uint64) error {
	if c.leader == 0 || c.leads {
		return nil
	}
	for i := min(c.log.last(), upTo); i > max(c.delivered, c.log.base); i-- {
		have, err := c.log.Term(i)
		if err != nil {
			return err
		}
		if have != termAt(terms, i) {
			continue
		}
		// Send the heartbeat that the leader would send if it knew how far the logs match.
		return c.raw.Step(pb.Message{Type: pb.MsgHeartbeat, To: c.id, From: c.leader,
			Term: c.raw.BasicStatus().HardState.Term, Commit: i})
	}
	return nil
}

// termAt returns the term of an index, or 0 if the index precedes the history.
func termAt(terms []TermStart, index uint64) (term uint64) {
	for _, t := range terms {
		if t.Index <= index {
			term = t.Term
		}
	}
	return term
}
