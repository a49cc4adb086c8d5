package replication_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/members"
)

// TestGrowAndShrink grows a group from one replica to three and back to one, during writes and
// crashes.
func TestGrowAndShrink(t *testing.T) {
	c := newTrio(t)
	c.object = []members.Member{{ID: 1, Role: members.Voter}}
	n := c.empty(1)
	n.alone = true
	n.start(nil)
	n.own(true)
	n.file("alone", 300_000)
	n.file("large", 3<<20)
	n.crash()

	n.alone = false
	n.start(nil)
	n.own(false)
	n.check("alone", 300_000)
	require.Equal(t, []uint64{1}, n.group.Status().Group.Voters)
	c.mu.Lock()
	c.object = append(c.object, members.Member{ID: 2, Role: members.Learner}, members.Member{ID: 3, Role: members.Learner})
	c.mu.Unlock()
	for id := uint64(2); id <= 3; id++ {
		c.add(id, nil)
		n.file(fmt.Sprintf("grows-%d", id), 100_000)
		n.crash() // crash in the middle of the membership change
		n.start(nil)
		n.own(false)
	}
	c.voters(n, 1, 2, 3)
	c.agree()
	n.file("three", 300_000)
	n.crash()
	o := c.nodes[2] // node 2 takes over without the crashed node
	o.own(false)
	for _, name := range []string{"alone", "three"} {
		o.check(name, 300_000)
	}
	o.check("large", 3<<20)
	n.start(nil)
	c.agree()
	n.own(false) // move the owner to node 1, because the owner's replica is never removed

	c.shrinkTo(n, func() { n.file("shrinks", 300_000) })
	c.nodes[2].stop()
	c.nodes[3].stop()
	n.file("one", 300_000)
	n.crash()
	n.start(nil)
	n.own(false)
	for _, name := range []string{"alone", "three", "shrinks", "one"} {
		n.check(name, 300_000)
	}
	n.stop()
	n.alone = true // the replica has recorded votes, so it must refuse to open without peers
	require.ErrorIs(t, n.tryStart(nil), replication.ErrNeedsPeers)
}

// TestGrowsWhileOpen adds and removes peers of a single replica during writes, without reopening
// that replica.
func TestGrowsWhileOpen(t *testing.T) {
	c := newTrio(t)
	c.object = []members.Member{{ID: 1, Role: members.Voter}}
	n := c.empty(1)
	n.start([]uint64{1})
	n.own(true)
	n.file("alone", 300_000)
	n.file("large", 3<<20)
	next := uint64(2)
	for round := range 3 {
		require.Equal(t, []uint64{1}, n.group.Status().Group.Voters)
		others := []uint64{next, next + 1}
		next += 2
		c.mu.Lock()
		c.copies = 3
		for _, id := range others {
			c.object = append(c.object, members.Member{ID: id, Role: members.Learner})
		}
		c.mu.Unlock()
		for _, id := range others {
			c.add(id, nil)
		}
		n.file(fmt.Sprintf("grows-%d", round), 300_000)
		c.voters(n, 1, others[0], others[1])
		n.file(fmt.Sprintf("three-%d", round), 300_000)
		c.agree()
		c.shrinkTo(n, func() { n.file(fmt.Sprintf("shrinks-%d", round), 300_000) })
		for _, id := range others {
			c.nodes[id].stop()
		}
	}
	n.crash()
	n.start(nil)
	n.own(false)
	for _, name := range []string{"alone", "grows-0", "three-1", "shrinks-2"} {
		n.check(name, 300_000)
	}
	n.check("large", 3<<20)
}

// shrinkTo removes all members but n while write runs. It returns once they have left the Volume object, which
// is when their keepers would stop. Until then, n may forget the change in a crash and need their votes.
func (c *trio) shrinkTo(n *node, write func()) {
	c.t.Helper()
	c.mu.Lock()
	c.copies = 1
	for i := range c.object {
		if c.object[i].ID != n.id {
			c.object[i].Role = members.Leaving
		}
	}
	c.mu.Unlock()
	write()
	c.voters(n, n.id)
	require.Eventually(c.t, func() bool { return len(c.members()) == 1 }, time.Minute, time.Millisecond)
}

// voters waits until a node sees exactly the wanted voters. Meanwhile it marks rebuilt learners as
// filled.
func (c *trio) voters(n *node, want ...uint64) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		c.mu.Lock()
		var groups []*node
		for _, n := range c.nodes {
			groups = append(groups, n)
		}
		c.mu.Unlock()
		for _, n := range groups {
			filled := n.group != nil && n.group.Filled()
			c.mu.Lock()
			c.filled[n.id] = filled
			c.mu.Unlock()
		}
		s := n.group.Status().Group
		return !s.Joint && slices.Equal(want, slices.Sorted(slices.Values(s.Voters)))
	}, time.Minute, 10*time.Millisecond, "%+v", n.group.Status().Group)
}

// TestTheOwnerLeads checks that leadership moves to the owner's replica if that replica is a voter
// and the owner writes.
func TestTheOwnerLeads(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	for _, id := range []uint64{1, 2, 3, 1} {
		n := c.nodes[id]
		if c.epoch > 0 {
			n.stop()
			n.start(nil)
		}
		n.own(c.epoch == 0)
		limit, wrote := time.Now().Add(time.Minute), 0
		for ; !n.group.Status().Group.Leads && time.Now().Before(limit); wrote++ {
			n.file(fmt.Sprintf("of-%d-%d", c.epoch, wrote), 1000)
		}
		require.True(t, n.group.Status().Group.Leads, "after %d files: %+v", wrote, n.group.Status().Group)
		n.fs1.Close()
		n.fs1 = nil
	}
}

// TestPlannedHandOver checks that a leader transfers leadership on a graceful shutdown. The clock
// is too slow for an election timeout to elect a new leader.
func TestPlannedHandOver(t *testing.T) {
	c := newSlowTrio(t, time.Minute, 1, 2, 3)
	c.nodes[1].own(true)
	for round := range 4 {
		var leader *node
		require.Eventually(t, func() bool {
			for _, n := range c.nodes {
				if n.group == nil {
					continue
				}
				s := n.group.Status().Group
				heard := 0 // up-to-date active followers, the only candidates for a transfer
				for id, peer := range s.Peers {
					if id != n.id && peer.Active && peer.Match == s.Last {
						heard++
					}
				}
				if s.Leads && heard > 0 {
					leader = n
				}
			}
			return leader != nil
		}, time.Minute, time.Millisecond, "round %d", round)
		if round < 3 {
			leader.stop()
			leader.start(nil)
		}
	}
}
