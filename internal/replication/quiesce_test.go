package replication_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/wire"
)

// withQuiescedTrio runs test in simulated time on a quiesced group, in which node 1 is the leader
// and owner.
func withQuiescedTrio(t *testing.T, test func(*testing.T, *trio)) {
	synctest.Test(t, func(t *testing.T) {
		c := newSlowTrio(t, 50*time.Millisecond, 1, 2, 3)
		c.nodes[1].own(true)
		c.nodes[1].file("before", 100)
		time.Sleep(10 * time.Second)
		require.True(t, c.nodes[1].group.Status().Group.Leads)
		test(t, c)
	})
}

// sentWithin counts the Raft messages that are sent during d, by type.
func (c *trio) sentWithin(d time.Duration) map[pb.MessageType]int {
	sent := map[pb.MessageType]int{}
	c.mu.Lock()
	c.tap = func(l sentFrame) {
		m, _, err := wire.Decoder{Self: l.to}.Decode(l.kind, l.from, l.body)
		if err == nil && m.Raft != nil {
			sent[m.Raft.Type]++
		}
	}
	c.mu.Unlock()
	time.Sleep(d)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tap = nil
	return sent
}

func TestIdleGroupQuiesces(t *testing.T) {
	withQuiescedTrio(t, func(t *testing.T, c *trio) {
		sent := c.sentWithin(time.Minute)
		require.InDelta(t, 60, sent[pb.MsgHeartbeat], 2, "expected one heartbeat per follower every 2 s")
		require.Zero(t, sent[pb.MsgPreVote])

		start := time.Now()
		c.nodes[1].file("after", 100)
		require.Less(t, time.Since(start), 50*time.Millisecond, "a write must not wait for a tick")
		require.InDelta(t, 40, c.sentWithin(2 * time.Second)[pb.MsgHeartbeat], 2)
		c.agree()
	})
}

// A follower that leaves quiescence on its own must not mistake the quiesced leader for a failed
// one.
func TestFollowerWakesTheLeader(t *testing.T) {
	withQuiescedTrio(t, func(t *testing.T, c *trio) {
		for i := range 8 { // try different offsets between two heartbeats
			c.nodes[2].group.Wake()
			require.Zero(t, c.sentWithin(10*time.Second + time.Duration(i)*250*time.Millisecond)[pb.MsgPreVote])
		}
	})
}

func TestLeaderIsLostWhileQuiesced(t *testing.T) {
	for woken, limit := range map[bool]time.Duration{false: 8 * time.Second, true: 3 * time.Second} {
		withQuiescedTrio(t, func(t *testing.T, c *trio) {
			c.nodes[1].crash()
			if woken {
				c.nodes[2].group.Wake()
			}
			require.Positive(t, c.sentWithin(limit)[pb.MsgVote], "woken: %v", woken)
			c.nodes[2].own(false)
			c.nodes[2].file("after", 100)
			c.agree()
		})
	}
}

// A replica of an older version never reports that it is idle, and needs heartbeats at the normal
// rate.
func TestNoQuiescenceWithOlderVersion(t *testing.T) {
	withQuiescedTrio(t, func(t *testing.T, c *trio) {
		c.mu.Lock()
		c.forge = func(l sentFrame) []byte {
			m, _, err := wire.Decoder{Self: l.to}.Decode(l.kind, l.from, l.body)
			if err != nil || l.from != 3 || m.Raft == nil || m.Raft.Type != pb.MsgHeartbeatResp {
				return l.body
			}
			m.Raft.RejectHint = 0
			var e wire.Encoder
			_, _, _ = e.Raft(m.Raft, nil)
			return slices.Concat(e.Parts()...)
		}
		c.mu.Unlock()
		time.Sleep(time.Minute)
		require.InDelta(t, 200, c.sentWithin(10 * time.Second)[pb.MsgHeartbeat], 2)
	})
}
