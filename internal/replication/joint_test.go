package replication_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/replication/members"
)

// newTrioWithIncompleteNode starts a group in which node 1 is the leader and owner. Node 2 has
// caught up by state transfer, and cannot fetch the content that was written while it was down.
func newTrioWithIncompleteNode(t *testing.T) *trio {
	c := newTrio(t)
	c.log, c.noContent = 16<<10, 2
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	n, away := c.nodes[1], c.nodes[2]
	n.own(true)
	for i := 0; !n.group.Status().Group.Leads; i++ {
		require.Less(t, i, 5000, "the owner does not lead")
		n.file(fmt.Sprintf("first-%d", i), 1000)
	}
	c.agree()
	last := away.group.Status().Group.Last
	away.crash()
	for i := 0; i < 20 || n.group.LogBase() <= last; i++ {
		require.Less(t, i, 5000, "the log is never compacted")
		n.file(fmt.Sprintf("away-%d", i), 4000)
	}
	away.start(nil)
	require.Eventually(t, func() bool {
		st := away.group.Status()
		return st.Replaced && !st.ReplacingState && st.Applied >= n.group.Status().Applied
	}, time.Minute, time.Millisecond, "node 2 did not catch up by state transfer")
	require.False(t, away.group.FillStatus().Complete)
	return c
}

// TestOutgoingVoterStaysUntilDataIsSafe replaces a voter while some committed content exists only
// on that voter and the leader: the third voter has only the metadata, and the new replica has not
// received it. The outgoing voter must stay until the content is safe, so that losing another disk
// loses no data.
func TestOutgoingVoterStaysUntilDataIsSafe(t *testing.T) {
	for _, end := range []string{"the new replica catches up", "the third replica is rebuilt"} {
		t.Run(end, func(t *testing.T) {
			c := newTrioWithIncompleteNode(t)
			n := c.nodes[1]
			c.replace(3, 4)
			o := c.add(4, nil)
			require.Eventually(t, func() bool { return o.group.Status().Err == nil && o.group.Filled() }, time.Minute, time.Millisecond)
			alone := func(cut bool) { // partitions node 4 from all other nodes
				c.mu.Lock()
				defer c.mu.Unlock()
				for id := range uint64(3) {
					c.cut[[2]uint64{id + 1, 4}], c.cut[[2]uint64{4, id + 1}] = cut, cut
				}
				c.filled[4] = true
			}
			alone(true)
			n.file("without it", 4000)
			status := func() bool { return n.group.Status().Group.Joint }
			require.Eventually(t, status, time.Minute, time.Millisecond, "the membership change did not begin")
			// If joint consensus ended too early, it would end before these writes are committed.
			for i := range 50 {
				n.file(fmt.Sprintf("meanwhile-%d", i), 1000)
			}
			require.True(t, status(), "the replica with the content was removed too early: %+v", n.group.Status().Group)

			left := uint64(2)
			if end == "the new replica catches up" {
				alone(false)
				left = 4
			} else {
				c.mu.Lock()
				c.noContent = 0
				c.mu.Unlock()
			}
			require.Eventually(t, func() bool {
				c.reportFilled(o) // node 4 may need a state transfer
				s := n.group.Status().Group
				return !s.Joint && slices.Equal([]uint64{1, 2, 4}, slices.Sorted(slices.Values(s.Voters)))
			}, time.Minute, time.Millisecond, "the membership change did not complete")
			c.lose(3)
			alone(false)
			// Node 4 starts no state transfer while the Volume object lists it as a filled learner.
			defer c.keepReportingFilled(o)()
			if left == 4 {
				c.agree()
			}
			c.lose(1)
			x := c.nodes[left]
			x.own(false)
			x.check("away-7", 4000)
			x.check("without it", 4000)
			x.check("meanwhile-49", 1000)
		})
	}
}

// TestMoveSingleReplica moves a volume's only replica to a new node, which is briefly unreachable
// just before its promotion and then catches up by state transfer. The old replica has the only
// copy of the content written meanwhile, so it must stay until the new replica has fetched that
// content.
func TestMoveSingleReplica(t *testing.T) {
	c := newTrio(t)
	c.log, c.copies = 16<<10, 1
	c.object = []members.Member{{ID: 1, Role: members.Voter}}
	n := c.add(1, []uint64{1})
	n.own(true)
	n.file("first", 3<<20)
	c.replace(1, 4)
	o := c.add(4, nil)
	require.Eventually(t, func() bool { return o.group.Status().Err == nil && o.group.Filled() }, time.Minute, time.Millisecond)
	apart := func(cut bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.cut[[2]uint64{1, 4}], c.cut[[2]uint64{4, 1}] = cut, cut
	}
	apart(true)
	require.Eventually(t, func() bool { return !n.group.Status().Group.Peers[4].Active },
		time.Minute, time.Millisecond, "node 4 still counts as active")
	last := n.group.Status().Group.Last
	// Write few enough records that node 4 is still promoted, but more than the leader retains for
	// it.
	for i := range 30 {
		n.file(fmt.Sprintf("away-%d", i), 4000)
		require.Eventually(t, func() bool { return n.group.Status().Applied == n.group.Status().Committed }, time.Minute, time.Millisecond)
	}
	require.Greater(t, n.group.LogBase(), last, "the log was not compacted")
	c.mu.Lock()
	c.filled[4] = true
	c.mu.Unlock()
	require.Eventually(t, func() bool { return n.group.Status().Group.Joint },
		time.Minute, time.Millisecond, "the promotion of node 4 did not begin")
	c.mu.Lock()
	c.noContent = 4
	c.mu.Unlock()
	apart(false)
	require.Eventually(t, func() bool {
		c.reportFilled(o)
		return !o.group.Status().ReplacingState && o.group.Status().Applied >= n.group.Status().Applied && n.group.Status().Group.Peers[4].Match == n.group.Status().Group.Last
	}, time.Minute, time.Millisecond, "node 4 did not catch up")
	require.False(t, o.group.FillStatus().Complete)
	// Make node 4 the leader. It must still fetch the content from the outgoing voter.
	require.Eventually(t, func() bool {
		n.group.HandOver(4)
		return o.group.Status().Group.Leads
	}, time.Minute, 10*time.Millisecond)
	require.True(t, o.group.Status().Group.Joint, "the replica with the content was removed too early")
	c.mu.Lock()
	c.noContent = 0
	c.mu.Unlock()
	require.Eventually(t, func() bool {
		c.reportFilled(o)
		s := o.group.Status().Group
		return !s.Joint && slices.Equal([]uint64{4}, s.Voters)
	}, time.Minute, 5*time.Millisecond, "node 4 did not become the only voter")
	c.lose(1)
	o.own(false)
	o.check("first", 3<<20)
	o.check("away-29", 4000)
}

// reportFilled updates a learner's Filled flag in the simulated Volume object.
func (c *trio) reportFilled(n *node) {
	unfilled := n.group.Unfilled()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.filled[n.id] = !unfilled
}

// keepReportingFilled calls reportFilled repeatedly until stop is called, as the sidecar does.
func (c *trio) keepReportingFilled(n *node) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var ended sync.WaitGroup
	ended.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			c.reportFilled(n)
		}
	})
	return func() { cancel(); ended.Wait() }
}

// TestOutgoingLeaderWaitsForStateTransfer checks that a leader that is being removed keeps its
// leadership while it sends a state transfer. The recipient may be the only remaining member, and
// would have to restart the transfer after every change of leader.
func TestOutgoingLeaderWaitsForStateTransfer(t *testing.T) {
	c := newSlowTrio(t, time.Minute, 1, 2, 3) // the slow clock prevents spontaneous elections
	n := c.nodes[1]
	n.own(true)
	for i := 0; !n.group.Status().Group.Leads; i++ {
		require.Less(t, i, 5000, "the owner does not lead")
		n.file(fmt.Sprintf("first-%d", i), 1000)
	}
	c.mu.Lock()
	c.copies = 1
	for i := range c.object {
		if c.object[i].ID != 2 {
			c.object[i].Role = members.Leaving
		}
	}
	c.mu.Unlock()
	term, done := n.group.Status().Group.Term, n.group.Serve()
	n.group.Review()
	for i := range 20 {
		n.file(fmt.Sprintf("served-%d", i), 1000)
	}
	require.Equal(t, term, n.group.Status().Group.Term, "leadership was transferred during the state transfer")
	done()
	require.Eventually(t, func() bool {
		n.group.Review()
		return !n.group.Status().Group.Leads
	}, time.Minute, 10*time.Millisecond)
}
