package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// Transferring a large state takes many election timeouts. If the leader compacted its log past the
// index of that state, the peer would need another transfer, and so on for as long as writes
// continue.
func TestLogIsRetainedDuringStateTransfer(t *testing.T) {
	c := leading(t)
	leader, seq := c.cores[1], record.Seq(0)
	write := func(ticks int, lost func(Message) bool) {
		for range ticks {
			c.append(seq, 1)
			seq++
			leader.Tick()
			leader.Compact(leader.delivered, 0)
			c.lost = lost
			c.ready(1)
			c.settle()
		}
	}
	absent := func(m Message) bool { return m.To == 3 }
	copying := func(m Message) bool { return m.To == 3 && m.Raft != nil && m.Raft.Type == pb.MsgSnap }

	write(2*presentTicks, absent)
	write(ElectionTicks, copying)
	require.True(t, leader.Status().Peers[3].Lagging)
	copied := leader.delivered
	for range 3 {
		write(presentTicks, copying)
		leader.RetryStateTransfers()
	}
	require.LessOrEqual(t, leader.Base(), copied)

	write(2*presentTicks, absent)
	require.Greater(t, leader.Base(), copied, "the log must not be retained for an unavailable peer")
}

// TestAppendThatOverlapsTheCommitIndex checks that a follower stores the new entries of an append
// that starts with entries that it has already committed.
func TestAppendThatOverlapsTheCommitIndex(t *testing.T) {
	c := leading(t)
	leader, follower := c.cores[1], c.cores[3]
	start := leader.log.last()
	c.append(0, 3)
	c.settle()
	leader.Tick()
	c.ready(1)
	c.settle()
	require.Greater(t, follower.Hard().Commit, start)

	c.lost = func(m Message) bool { return m.To == 3 }
	c.append(3, 3)
	c.settle()
	require.Less(t, follower.log.last(), leader.log.last())

	overlapping, ok := leader.AppendAfter(3, start, 100, leader.term)
	require.True(t, ok)
	require.NoError(t, follower.Step(Message{From: 1, To: 3, Raft: overlapping}))
	c.ready(3)
	c.settle()
	require.Equal(t, leader.log.last(), follower.log.last())
}
