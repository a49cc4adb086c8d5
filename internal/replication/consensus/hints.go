package consensus

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// In Raft, a follower's commit index never exceeds the end of its own log. A restarted follower
// that has applied its whole log would therefore consider itself in sync long before it is. To
// detect lag, followers track the leader's true commit index, which appends carry in their Commit
// field and heartbeats carry in their Context.

// commitHints tracks the commit index information that replicas exchange in addition to Raft's.
type commitHints struct {
	leaderCommit  leaderCommit
	period        period
	candidateLast map[uint64]uint64 // last log index of each peer that requested a vote
	keep          keepHint
}

// leaderCommit is the highest commit index that a leader has reported in its term.
type leaderCommit struct{ from, term, commit uint64 }

// period is a sampling interval of ElectionTicks that started at the tick at. began is the leader's
// commit index at the start of this period, and before is the one at the start of the previous
// period. A follower under load always lags slightly, so it counts as in sync if it has applied the
// older index.
type period struct{ leader, term, before, began, at uint64 }

const commitBytes = 8

// annotate adds commit hints to an outgoing message. A heartbeat gets the leader's commit index. A
// vote rejection gets the highest index within the candidate's log that this replica knows to be
// committed, together with its term.
//
// Without the second hint, a group could stall forever. A leader that has committed its own removal
// stops campaigning. If no other member knows that the removal is committed, the others still need
// its vote under the old membership, and it rejects them because its log is longer.
func (k *commitHints) annotate(c *Core, m *pb.Message) {
	le := binary.LittleEndian
	switch m.Type {
	case pb.MsgHeartbeat:
		m.Index = c.firstToKeep(m.To)
		if len(m.Context) == 0 {
			m.Context = le.AppendUint64(make([]byte, 0, commitBytes), c.raw.BasicStatus().HardState.Commit)
		}
	case pb.MsgVoteResp, pb.MsgPreVoteResp:
		index := min(c.delivered, k.candidateLast[m.To])
		if term, err := c.log.Term(index); m.Reject && err == nil && len(m.Context) == 0 {
			m.Context = le.AppendUint64(le.AppendUint64(make([]byte, 0, 2*commitBytes), index), term)
		}
	}
}

// observe records the commit hints in an incoming message, and removes them so that Raft does not
// see them.
func (k *commitHints) observe(c *Core, m *pb.Message) {
	commit := m.Commit
	switch m.Type {
	case pb.MsgApp:
	case pb.MsgHeartbeat:
		if len(m.Context) == commitBytes {
			commit = binary.LittleEndian.Uint64(m.Context)
		}
		if m.Term >= k.keep.term {
			k.keep = keepHint{m.Term, m.Index}
		}
		// Also drop any context that a newer version added, or Raft would echo it in the response.
		m.Context = nil
	case pb.MsgHeartbeatResp:
		m.Context = nil // Raft would treat the context as the response to a ReadIndex request
		return
	case pb.MsgVote, pb.MsgPreVote:
		k.candidateLast[m.From] = m.Index
		return
	case pb.MsgVoteResp, pb.MsgPreVoteResp:
		if len(m.Context) == 2*commitBytes {
			index, term := binary.LittleEndian.Uint64(m.Context), binary.LittleEndian.Uint64(m.Context[commitBytes:])
			m.Context = nil
			k.adoptCommit(c, m.From, index, term)
		}
		return
	default:
		return
	}
	switch h := &k.leaderCommit; {
	case m.Term > h.term:
		*h = leaderCommit{m.From, m.Term, commit}
	case m.Term == h.term:
		h.commit = max(h.commit, commit)
	}
}

// adoptCommit commits up to an index that a peer reports as committed, if the local entry at that
// index has the same term. By Raft's log matching property, the two logs are then identical up to
// that index.
func (k *commitHints) adoptCommit(c *Core, from, index, term uint64) {
	s := c.raw.BasicStatus()
	have, err := c.log.Term(index)
	if s.Lead != raft.None || index <= s.HardState.Commit || err != nil || have != term {
		return
	}
	// Advance the commit index with a synthetic heartbeat. Raft then regards the peer as the
	// leader, which ForgetLeader undoes.
	_ = c.raw.Step(pb.Message{Type: pb.MsgHeartbeat, To: c.id, From: from, Term: s.HardState.Term, Commit: index})
	_ = c.raw.ForgetLeader()
}

// target returns the last commit index that the current leader has reported. known is false if the
// leader has not reported one yet.
func (k *commitHints) target(c *Core) (commit uint64, known bool) {
	if c.leads {
		return c.log.hard.Commit, true
	}
	return k.leaderCommit.commit, c.leader != raft.None && k.leaderCommit.from == c.leader && k.leaderCommit.term == c.term
}

// sample records the leader's commit index at the start of each period. It runs at every tick.
func (k *commitHints) sample(c *Core) {
	commit, known := k.target(c)
	switch s := &k.period; {
	case !known:
		*s = period{}
	case s.leader != c.leader || s.term != c.term:
		*s = period{c.leader, c.term, commit, commit, c.ticks}
	case c.ticks-s.at >= ElectionTicks:
		s.before, s.began, s.at = s.began, commit, c.ticks
	}
}

// settled returns the current leader's commit index as of one to two periods ago, or its first
// reported commit index if it has not led for that long.
func (k *commitHints) settled(c *Core) uint64 {
	if commit, known := k.target(c); !known || k.period.leader != c.leader || k.period.term != c.term {
		return commit
	}
	return k.period.before
}
