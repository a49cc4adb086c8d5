package consensus

import (
	"log/slog"
	"slices"
	"testing"
	"testing/cryptotest"

	"github.com/stretchr/testify/require"
)

// seeded is like leading, but Raft draws the same election timeouts in every run.
func seeded(t *testing.T) *cluster {
	cryptotest.SetGlobalRandom(t, 1)
	return leading(t)
}

// tick ticks all replicas but a stalled one, whose messages are lost.
func (c *cluster) tick(stalled uint64) {
	c.lost = func(m Message) bool { return m.To == stalled }
	for id := uint64(1); id <= 3; id++ {
		if id != stalled {
			c.cores[id].Tick()
			c.ready(id)
		}
	}
	c.settle()
}

// newestLeader returns the leader with the highest term.
func (c *cluster) newestLeader() (leader uint64) {
	for id, core := range c.cores {
		if core.leads && (leader == 0 || core.term > c.cores[leader].term) {
			leader = id
		}
	}
	return leader
}

// run ticks all replicas.
func (c *cluster) run(ticks int) {
	for range ticks {
		c.tick(0)
	}
}

// stall stops the leader until it is replaced, or for at most the given ticks. It returns the ticks
// that a replacement took, or 0. A replaced leader is reopened, as the owner of a shared volume is.
func (c *cluster) stall(most int) (replacedAfter int) {
	id := c.newestLeader()
	require.NotZero(c.t, id)
	for n := 1; n <= most; n++ {
		if c.tick(id); c.newestLeader() == id {
			continue
		}
		old := c.cores[id]
		reopened, err := New(Config{ID: id, Members: old.Members(), Hard: old.Hard(),
			Entries: slices.Clone(old.Entries()), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(c.t, err)
		c.cores[id], replacedAfter = reopened, n
		break
	}
	for c.newestLeader() == 0 { // the stall may end during an election
		c.tick(0)
	}
	c.run(ElectionTicks)
	return replacedAfter
}

// splitVotes is the allowance for elections that must be repeated.
const splitVotes = 10 * ElectionTicks

// backedOff returns a cluster with the longest election timeout.
func backedOff(t *testing.T) *cluster {
	c := seeded(t)
	for _, timeout := range []int{10, 20, 40, 80, 160, 160} {
		require.GreaterOrEqual(t, c.stall(timeout+splitVotes), timeout)
	}
	return c
}

// TestBusyLeadersStopBeingReplaced stalls each leader for 3 s at a time, during ten minutes.
func TestBusyLeadersStopBeingReplaced(t *testing.T) {
	c, takeovers := seeded(t), 0
	for range 170 {
		if c.stall(60) > 0 {
			takeovers++
		}
	}
	require.Contains(t, []int{1, 2, 3}, takeovers)
}

func TestElectionTimeoutRecovers(t *testing.T) {
	c := backedOff(t)
	c.run(8 * calmTicks)
	for _, core := range c.cores {
		require.EqualValues(t, ElectionTicks, core.backoff.ticks)
	}
}

func TestClosedConnectionElectsAtOnce(t *testing.T) {
	for _, silent := range []int{0, 2 * ElectionTicks} { // before and after Raft forgets the leader
		c := backedOff(t)
		old := c.newestLeader()
		for range silent {
			c.tick(old)
		}
		for id, core := range c.cores {
			if id != old {
				core.Gone(old)
				c.ready(id)
			}
		}
		require.Positive(t, c.stall(ElectionTicks), "after %d silent ticks", silent)
	}
}

func TestLostCampaignAfterAClosedConnectionIsRepeated(t *testing.T) {
	c := backedOff(t)
	old := c.newestLeader()
	for id, core := range c.cores {
		if id != old {
			core.Gone(old)
			for range ElectionTicks {
				core.Tick()
				c.ready(id)
			}
		}
	}
	c.wires = nil
	require.Positive(t, c.stall(maxElectionTicks/2))
}

// TestOnlySilenceBacksOff checks that rolling restarts and transfers do not delay a later election.
func TestOnlySilenceBacksOff(t *testing.T) {
	c := seeded(t)
	c.cores[1].Transfer(2)
	c.ready(1)
	c.run(ElectionTicks)
	require.EqualValues(t, 2, c.newestLeader())
	c.cores[1].Gone(2)
	c.cores[3].Gone(2)
	require.Positive(t, c.stall(ElectionTicks))
	for _, core := range c.cores {
		require.EqualValues(t, ElectionTicks, core.backoff.ticks)
	}
}

// TestBackedOffFollowersVote checks that a leader which has lost its quorum for a moment is elected
// again without the long timeout.
func TestBackedOffFollowersVote(t *testing.T) {
	c := backedOff(t)
	id := c.newestLeader()
	for c.cores[id].leads {
		c.cores[id].Tick()
		c.ready(id)
		c.wires = nil
	}
	c.run(5 * ElectionTicks)
	require.Equal(t, id, c.newestLeader())
}
