package consensus

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
)

// cluster simulates replicas whose writes become durable after a random delay, on a lossy network.
type cluster struct {
	t     *testing.T
	rng   *rand.Rand
	cores map[uint64]*Core
	wires []Message
	disks map[uint64][]Write
	done  map[uint64][]Committed
	loss  float64
	lost  func(Message) bool // selects the messages that settle drops; nil drops none
}

func newCluster(t *testing.T, seed uint64, members *pb.ConfState, ids ...uint64) *cluster {
	c := &cluster{t: t, rng: rand.New(rand.NewPCG(seed, 1)), cores: map[uint64]*Core{}, disks: map[uint64][]Write{}, done: map[uint64][]Committed{}}
	for _, id := range ids {
		core, err := New(Config{ID: id, Members: members, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		c.cores[id] = core
	}
	return c
}

func (c *cluster) ready(id uint64) {
	out, err := c.cores[id].Ready()
	require.NoError(c.t, err)
	c.disks[id] = append(c.disks[id], out.Writes...)
	c.wires = append(c.wires, out.Messages...)
	c.done[id] = append(c.done[id], out.Committed...)
}

// step performs one random action: a tick, a release of delayed appends, a sync or a delivery.
func (c *cluster) step(ids []uint64) {
	id := ids[c.rng.IntN(len(ids))]
	switch k := c.rng.IntN(8); {
	case k == 0:
		c.cores[id].Tick()
		c.ready(id)
	case k == 7 && c.cores[id].HasLate():
		c.cores[id].Late()
		c.ready(id)
	case k < 4 && len(c.disks[id]) > 0:
		w := c.disks[id][0]
		c.disks[id] = c.disks[id][1:]
		c.wires = append(c.wires, c.cores[id].Wrote(w)...)
		c.ready(id)
	case len(c.wires) > 0:
		i := c.rng.IntN(min(len(c.wires), 4))
		m := c.wires[i]
		c.wires = append(c.wires[:i:i], c.wires[i+1:]...)
		if to := c.cores[m.To]; to != nil && c.rng.Float64() >= c.loss {
			_ = to.Step(m)
			c.ready(m.To)
		}
	}
}

// TestStream checks that every replica accepts each of the owner's records exactly once and in
// order, regardless of leader changes and lost messages.
func TestStream(t *testing.T) {
	ids := []uint64{1, 2, 3, 4}
	for seed := range uint64(20) {
		c := newCluster(t, seed, &pb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}, ids...)
		c.loss = float64(seed%4) * 0.1
		owner := ids[seed%4] // a voter or the learner, depending on the seed
		const records = 60
		next := 0
		for range 400_000 {
			if next < records && c.rng.IntN(200) == 0 {
				e := Entry{record.Change, record.Name{Epoch: 1, Incarnation: 1, Seq: record.Seq(next)}}
				if next == 0 {
					e.Kind = record.Owner
				}
				next++
				c.cores[owner].Append(e)
				c.ready(owner)
			}
			c.step(ids)
			whole := true
			for _, id := range ids {
				_, a := c.cores[id].Delivered()
				whole = whole && a.Last == records-1
			}
			if whole {
				break
			}
		}
		for _, id := range ids {
			var seqs []record.Seq
			for _, d := range c.done[id] {
				if d.Accepted {
					seqs = append(seqs, d.Name.Seq)
				}
			}
			require.Len(t, seqs, records, "seed %d, replica %d", seed, id)
			for i, s := range seqs {
				require.EqualValues(t, i, s)
			}
		}
		n, _ := c.cores[owner].Unaccepted()
		require.Zero(t, n)
	}
}

// leading returns a settled cluster of three voters and the given learners, led by replica 1.
func leading(t *testing.T, learners ...uint64) *cluster {
	c := newCluster(t, 1, &pb.ConfState{Voters: []uint64{1, 2, 3}, Learners: learners}, append([]uint64{1, 2, 3}, learners...)...)
	c.cores[1].Campaign()
	c.ready(1)
	c.settle()
	require.True(t, c.cores[1].leads)
	return c
}

// settle delivers all messages and completes all writes, without ticking. It returns the number of
// messages sent by the leader and by the followers.
func (c *cluster) settle() (sent, responses int) {
	for busy := true; busy; {
		busy = false
		for id := uint64(1); id <= uint64(len(c.cores)); id++ {
			for len(c.disks[id]) > 0 {
				w := c.disks[id][0]
				c.disks[id] = c.disks[id][1:]
				c.wires = append(c.wires, c.cores[id].Wrote(w)...)
				c.ready(id)
				busy = true
			}
		}
		for len(c.wires) > 0 {
			m := c.wires[0]
			c.wires = c.wires[1:]
			if c.lost != nil && c.lost(m) {
				continue
			}
			if m.From == 1 {
				sent++
			} else {
				responses++
			}
			_ = c.cores[m.To].Step(m)
			c.ready(m.To)
			busy = true
		}
	}
	return sent, responses
}

func (c *cluster) append(first, n record.Seq) {
	for s := first; s < first+n; s++ {
		e := Entry{record.Change, record.Name{Epoch: 1, Incarnation: 1, Seq: s}}
		if s == 0 {
			e.Kind = record.Owner
		}
		c.cores[1].Append(e)
	}
	c.ready(1)
}

// TestBatchWaitsForItsEnd checks that acknowledgments of earlier records do not propose a batch,
// and that both EndBatch and a tick do.
func TestBatchWaitsForItsEnd(t *testing.T) {
	for name, end := range map[string]func(*Core){"EndBatch": (*Core).EndBatch, "Tick": (*Core).Tick} {
		c := leading(t)
		c.append(0, 1)
		for seq := range record.Seq(3) {
			c.cores[1].AppendToBatch(Entry{record.Change, record.Name{Epoch: 1, Incarnation: 1, Seq: seq + 1}})
		}
		c.settle()
		waiting, _ := c.cores[1].Unaccepted()
		require.Equal(t, 3, waiting, name)

		end(c.cores[1])
		c.ready(1)
		c.settle()
		waiting, _ = c.cores[1].Unaccepted()
		require.Zero(t, waiting, name)
	}
}

// TestMessagesOfABatch checks that a batch of records costs one append and one response at the
// fastest follower. The other follower receives many batches in one append when the driver calls
// Late. A new commit index is sent only with the next record or the next tick.
func TestMessagesOfABatch(t *testing.T) {
	c := leading(t)
	c.append(0, 1)
	c.settle()
	lead := c.cores[1]
	fastest := lead.delayed.fastest
	other := 5 - fastest
	require.Contains(t, []uint64{2, 3}, fastest)
	for first := record.Seq(1); first < 40; first += 8 {
		c.append(first, 8)
		sent, responses := c.settle()
		require.Equal(t, 1, sent)
		require.Equal(t, 1, responses)
		_, mine := lead.Delivered()
		require.Equal(t, first+7, mine.Last)
		_, theirs := c.cores[fastest].Delivered()
		require.Equal(t, first-1, theirs.Last, "the follower's commit index lags by one batch")
		require.Equal(t, fastest, lead.delayed.fastest)
	}
	require.True(t, lead.HasLate())
	lead.Late()
	c.ready(1)
	require.False(t, lead.HasLate())
	sent, responses := c.settle()
	require.Equal(t, 1, sent)
	require.Equal(t, 1, responses)
	require.EqualValues(t, c.cores[1].log.last(), c.cores[other].log.last())
	require.Equal(t, fastest, lead.delayed.fastest, "the fastest follower must not change")
	lead.Tick()
	c.ready(1)
	c.settle()
	for id := uint64(1); id <= 3; id++ {
		_, a := c.cores[id].Delivered()
		require.Equal(t, record.Seq(40), a.Last, "replica %d after a tick", id)
	}
}

// TestFastestFollowerStopsResponding checks that the other follower then becomes the fastest one,
// and gets its appends without delay.
func TestFastestFollowerStopsResponding(t *testing.T) {
	c := leading(t)
	c.append(0, 1)
	c.settle()
	lead := c.cores[1]
	silent := lead.delayed.fastest
	other := 5 - silent
	drop := func() {
		c.wires = slices.DeleteFunc(c.wires, func(m Message) bool { return m.To == silent || m.From == silent })
	}
	c.append(1, 1)
	drop()
	c.settle()
	_, a := lead.Delivered()
	require.Equal(t, record.Seq(0), a.Last)
	require.True(t, lead.HasLate())
	lead.Late()
	c.ready(1)
	c.settle()
	_, a = lead.Delivered()
	require.Equal(t, record.Seq(1), a.Last)
	require.Equal(t, other, lead.delayed.fastest)
	for s := record.Seq(2); s < 10; s++ {
		c.append(s, 1)
		drop()
		c.settle()
		_, a = lead.Delivered()
		require.Equal(t, s, a.Last, "the record must commit without a call of Late")
	}
}

// TestLostEntriesStopTheReplica checks that a replica that restarts with fewer entries than it has
// acknowledged stops with ErrLost.
func TestLostEntriesStopTheReplica(t *testing.T) {
	c := leading(t)
	c.append(0, 3)
	c.settle()
	c.cores[1].Tick()
	c.ready(1)
	c.settle()
	lost := c.cores[2]
	entries := lost.Entries()
	again, err := New(Config{ID: 2, Members: lost.Members(), Entries: entries[:len(entries)-1], Hard: HardState{Term: lost.Hard().Term}, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	c.cores[2] = again
	for range 2 * HeartbeatTicks {
		c.cores[1].Tick()
		c.ready(1)
	}
	for _, m := range c.wires {
		if m.To == 2 && m.Raft != nil && m.Raft.Type == pb.MsgHeartbeat {
			require.ErrorIs(t, again.Step(m), ErrLost)
		}
	}
	_, err = again.Ready()
	require.ErrorIs(t, err, ErrLost)
}

// TestLearnerRespondsFirst checks that a learner's responses do not affect which voter counts as
// the fastest.
func TestLearnerRespondsFirst(t *testing.T) {
	c := leading(t, 4)
	lead := c.cores[1]
	c.append(0, 1)
	c.settle()
	silent := lead.delayed.fastest
	other := 5 - silent
	for s := record.Seq(1); s < 4; s++ {
		c.append(s, 1)
		c.wires = slices.DeleteFunc(c.wires, func(m Message) bool { return m.To == silent })
		c.settle() // the learner receives and acknowledges the record
		lead.Late()
		c.ready(1)
		c.settle()
		require.Equal(t, other, lead.delayed.fastest)
		_, a := lead.Delivered()
		require.Equal(t, s, a.Last)
	}
}

// TestDelayedAppendsAreBounded checks that fewer than maxLate entries wait for Late, and that they
// arrive in order.
func TestDelayedAppendsAreBounded(t *testing.T) {
	c := leading(t)
	c.append(0, 1)
	c.settle()
	lead := c.cores[1]
	other := 5 - lead.delayed.fastest
	for s := record.Seq(1); s < 5*maxLate; s++ {
		c.append(s, 1)
		c.settle()
		require.Less(t, lead.log.last()-c.cores[other].log.last(), uint64(maxLate))
	}
	lead.Late()
	c.ready(1)
	c.settle()
	require.Equal(t, lead.log.last(), c.cores[other].log.last())
}

// TestNoDelayInJointConsensus checks that no appends are delayed during a membership change.
func TestNoDelayInJointConsensus(t *testing.T) {
	c := leading(t, 4)
	lead := c.cores[1]
	c.append(0, 1)
	c.settle()
	c.append(1, 1)
	sent, _ := c.settle()
	require.Equal(t, 2, sent, "only the fastest follower and the learner get the append")
	require.NoError(t, lead.Change([]pb.ConfChangeSingle{{Type: pb.ConfChangeAddNode, NodeID: 4}, {Type: pb.ConfChangeRemoveNode, NodeID: 3}}))
	c.ready(1)
	require.True(t, lead.delayed.late(lead, 5-lead.delayed.fastest), "the change is not committed")
	for n := 0; len(lead.Members().VotersOutgoing) == 0; n++ {
		require.Less(t, n, 100)
		c.deliverOnce()
	}
	require.False(t, lead.delayed.late(lead, 2))
	require.False(t, lead.delayed.late(lead, 3))
	require.False(t, lead.delayed.late(lead, 4))
}

// TestRemoteOwnerGetsCommitIndexImmediately checks that the commit index is not delayed for a
// follower that hosts the owner, which waits for it.
func TestRemoteOwnerGetsCommitIndexImmediately(t *testing.T) {
	c := leading(t)
	for s := range record.Seq(10) {
		e := Entry{record.Change, record.Name{Epoch: 1, Incarnation: 1, Seq: s}}
		if s == 0 {
			e.Kind = record.Owner
		}
		c.cores[2].Append(e)
		c.ready(2)
		c.settle()
		_, a := c.cores[2].Delivered()
		require.Equal(t, s, a.Last)
	}
}

// TestForceCampaign checks that the target wins the election exactly if its log is up to date
// compared with a quorum that excludes the old leader, however long the old leader's log is.
func TestForceCampaign(t *testing.T) {
	for _, asked := range []string{"target has all committed entries", "target is missing committed entries"} {
		t.Run(asked, func(t *testing.T) {
			c := leading(t)
			lead := c.cores[1]
			c.append(0, 1)
			c.settle()
			to, may := lead.delayed.fastest, true
			if asked == "target is missing committed entries" {
				to, may = 5-to, false // the appends to this follower are still delayed
			} else {
				// Send the commit index now. A candidate that learns it from a vote rejection
				// restarts its campaign.
				lead.Tick()
				c.ready(1)
				c.settle()
			}
			c.append(1, 1)
			c.wires = nil // drop the appends, so that only the leader has the record
			c.settle()
			last := lead.log.last()
			lead.ForceCampaign(to)
			c.ready(1)
			c.settle()
			require.Equal(t, may, c.cores[to].Leads())
			require.False(t, lead.Leads())
			if may {
				require.Equal(t, last+1, c.cores[to].log.last(),
					"the new leader's empty entry takes that index, followed by the record that the owner proposed again")
				require.Equal(t, last+1, lead.log.last())
			}
			lead.ForceCampaign(to)
			c.ready(1)
			require.Empty(t, c.wires, "only a leader can force an election")
		})
	}
}

// TestRespondingPeersAreActiveAtEveryTick covers the tick at which Raft clears its activity flags.
func TestRespondingPeersAreActiveAtEveryTick(t *testing.T) {
	c := leading(t)
	c.lost = func(m Message) bool { return m.From == 3 }
	leader := c.cores[1]
	for range 3 * ElectionTicks {
		leader.Tick()
		require.True(t, leader.Status().Peers[2].Active)
		c.ready(1)
		c.settle()
	}
	require.False(t, leader.Status().Peers[3].Active)
}
