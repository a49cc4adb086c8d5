package consensus

import (
	"encoding/binary"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// TestRestartedReplicaKnowsItsLag checks that a restarted replica detects its lag from the leader's
// first message, even if it has applied its whole log. The replica must also detect when it has
// caught up, and when it missed nothing.
func TestRestartedReplicaKnowsItsLag(t *testing.T) {
	c := leading(t)
	c.append(0, 10)
	c.settle()
	c.cores[1].Tick()
	c.ready(1)
	c.settle()
	require.Equal(t, c.cores[1].Status().Commit, c.cores[3].Status().Target)

	restart := func() {
		old := c.cores[3]
		hard := old.Hard()
		again, err := New(Config{ID: 3, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}, Hard: hard, Entries: old.log.entries, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		c.cores[3], c.disks[3] = again, nil
		c.ready(3)
		require.False(t, again.Status().Known, "no message from the leader has arrived yet")
	}
	heartbeat := func() {
		for range HeartbeatTicks {
			c.cores[1].Tick()
			c.ready(1)
		}
	}

	c.append(10, 500)
	for waits := true; waits; { // run the cluster with replica 3 unreachable
		var others []Message
		for _, m := range c.wires {
			if m.To != 3 {
				others = append(others, m)
			}
		}
		if c.wires = others; len(others) == 0 && len(c.disks[1])+len(c.disks[2]) == 0 {
			waits = false
			continue
		}
		c.deliverOnce()
	}
	lead := c.cores[1].Status()
	restart()
	heartbeat()
	first := true
	for len(c.wires)+len(c.disks[1])+len(c.disks[2])+len(c.disks[3]) > 0 {
		c.deliverOnce()
		if s := c.cores[3].Status(); s.Known {
			require.GreaterOrEqual(t, s.Target, lead.Commit)
			require.False(t, first && s.Last >= s.Target, "the test needs a replica that lags at the first message")
			first = false
		}
	}
	require.False(t, first)
	heartbeat()
	c.settle()
	back := c.cores[3].Status()
	require.GreaterOrEqual(t, back.Target, lead.Commit)
	require.GreaterOrEqual(t, c.cores[3].delivered, back.Target)

	restart() // this time the replica has missed nothing, so it receives only heartbeats
	heartbeat()
	c.settle()
	back = c.cores[3].Status()
	require.True(t, back.Known)
	require.GreaterOrEqual(t, c.cores[3].delivered, back.Target)
}

// TestSettled checks Status.Settled: a follower that lags slightly behind a busy leader has reached
// it, a stalled follower soon falls behind it, and for a new leader it equals the reported commit
// index.
func TestSettled(t *testing.T) {
	c := leading(t)
	at := record.Seq(0)
	period := func(with bool) {
		for range ElectionTicks {
			c.append(at, 3)
			at += 3
			for id := uint64(1); id <= 3; id++ {
				c.cores[id].Tick()
				c.ready(id)
			}
			if with {
				c.settle()
				continue
			}
			// Replica 3 receives the leader's messages, but its writes never complete.
			for len(c.disks[1])+len(c.disks[2])+len(c.wires) > 0 {
				held := c.disks[3]
				c.disks[3] = nil
				c.deliverOnce()
				c.disks[3] = append(held, c.disks[3]...)
			}
		}
	}
	period(true)
	for range 3 {
		period(true)
		c.append(at, 3) // only the leader has these records so far
		at += 3
		for id := uint64(1); id <= 3; id++ {
			s := c.cores[id].Status()
			require.True(t, s.Known)
			require.Less(t, s.Settled, s.Target, "replica %d: more was committed since", id)
			require.GreaterOrEqual(t, c.cores[id].delivered, s.Settled, "replica %d", id)
		}
		c.settle()
	}
	for range 3 {
		period(false)
	}
	require.Less(t, c.cores[3].delivered, c.cores[3].Status().Settled, "replica 3 has stalled and must be behind")
	require.GreaterOrEqual(t, c.cores[2].delivered, c.cores[2].Status().Settled)
	c.settle()
	require.GreaterOrEqual(t, c.cores[3].delivered, c.cores[3].Status().Settled)

	c.cores[3].hints.period = periodOfOtherLeader(c.cores[3]) // simulate a recent change of leader
	require.Equal(t, c.cores[3].Status().Target, c.cores[3].Status().Settled)
}

func periodOfOtherLeader(c *Core) period { return period{leader: c.leader + 1, term: c.term} }

// deliverOnce makes one write durable, or delivers one message.
func (c *cluster) deliverOnce() {
	for id := uint64(1); id <= uint64(len(c.cores)); id++ {
		if len(c.disks[id]) > 0 {
			w := c.disks[id][0]
			c.disks[id] = c.disks[id][1:]
			c.wires = append(c.wires, c.cores[id].Wrote(w)...)
			c.ready(id)
			return
		}
	}
	if len(c.wires) > 0 {
		m := c.wires[0]
		c.wires = c.wires[1:]
		_ = c.cores[m.To].Step(m)
		c.ready(m.To)
	}
}

// TestVoteRejectionCarriesCommitHint checks that a rejected candidate learns how much of its log is
// committed, and ignores a hint whose term does not match its log.
func TestVoteRejectionCarriesCommitHint(t *testing.T) {
	c := leading(t)
	c.append(0, 10)
	c.settle()
	candidate := c.cores[2]
	at, _ := c.cores[1].Delivered()
	require.Less(t, candidate.delivered, at, "the test needs a candidate whose commit index lags")
	term := c.cores[1].term
	require.NoError(t, candidate.raw.ForgetLeader())
	c.ready(2)
	voter := &Core{raw: c.cores[1].raw, delivered: at, log: c.cores[1].log,
		hints: commitHints{candidateLast: map[uint64]uint64{}}}
	voter.hints.observe(voter, &pb.Message{Type: pb.MsgPreVote, From: 2, Index: at + 7})
	rejection := func(add uint64) *pb.Message {
		m := &pb.Message{Type: pb.MsgPreVoteResp, From: 1, To: 2, Term: term, Reject: true}
		voter.hints.annotate(voter, m)
		require.Len(t, m.Context, 16)
		binary.LittleEndian.PutUint64(m.Context[8:], binary.LittleEndian.Uint64(m.Context[8:])+add)
		return m
	}
	require.NoError(t, candidate.Step(Message{From: 1, To: 2, Raft: rejection(1)}))
	c.ready(2)
	require.Less(t, candidate.delivered, at, "a hint with a different term must be ignored")
	require.NoError(t, candidate.Step(Message{From: 1, To: 2, Raft: rejection(0)}))
	c.ready(2)
	require.Equal(t, at, candidate.delivered)
	leader, _ := candidate.Leader()
	require.Zero(t, leader, "the voter that sent the hint must not be taken for the leader")
}
