package replication

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/wire"
)

// simVote is a vote that a replica has granted to a candidate.
type simVote struct{ term, candidate uint64 }

// noteVote records the vote that an outgoing frame grants, if any. The caller holds s.mu.
func (l *simLife) noteVote(to uint64, kind uint8, body []byte) {
	const maxVoteBytes = 256 // larger frames are not worth decoding
	if kind != wire.FrameRaft || len(body) > maxVoteBytes {
		return
	}
	m, _, err := wire.Decoder{Self: to, Witness: true}.Decode(kind, l.n.id, body)
	if err == nil && m.Raft.Type == pb.MsgVoteResp && !m.Raft.Reject {
		l.part.vote = simVote{term: m.Raft.Term, candidate: to}
		l.s.work["votes granted"]++
	}
}

// checkVote verifies that a replica that has just opened remembers the last vote that it granted.
// A forgotten vote leads to two leaders of one term too rarely for random faults to show it.
func (l *simLife) checkVote() {
	hard := l.group.core().Hard()
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	v := l.part.vote
	remembered := v == simVote{} || hard.Term > v.term || v == simVote{hard.Term, hard.Vote}
	if !remembered && !l.dead.Load() {
		l.s.violateLocked("node %d voted for node %d in term %d, but restarts in term %d with a vote for node %d",
			l.n.id, v.candidate, v.term, hard.Term, hard.Vote)
	}
}
