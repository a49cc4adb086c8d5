package consensus

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// This file handles elections, leadership transfers and unreachable peers.

// Tick advances the logical clock. The driver calls it at a fixed interval.
func (c *Core) Tick() {
	c.ticks++
	c.delayed.release(c, nil)
	if !c.Alone() && c.shouldTickRaft() {
		c.raw.Tick()
	}
	c.expireLeader()
	if c.campaign != 0 && c.ticks >= c.campaign {
		if c.campaign = 0; c.leader == 0 {
			c.Campaign()
		}
	}
	c.stream.tick(c)
	c.probes.tick(c)
	c.hints.sample(c)
	c.links.tick(c)
	c.bypass.tick(c)
	c.backoff.tick(c)
}

// witnessTicks is the factor by which a witness slows its election clock while it has no leader.
const witnessTicks = 8

// shouldTickRaft reports whether the current tick advances Raft's clock. When the leader stops
// responding, a replica that backs off stops its clock, and a witness slows it so that the other
// voters campaign first. Both still forget the old leader after the normal election timeout, so that
// they can grant votes.
func (c *Core) shouldTickRaft() bool {
	waits := c.backoff.waits(c)
	if !waits && !c.witness || c.leads {
		return true
	}
	elapsed := c.ticks - c.alive
	if elapsed == ElectionTicks-1 && c.leader != 0 {
		_ = c.raw.ForgetLeader() // a no-op for a candidate, which has no leader
	}
	return elapsed < ElectionTicks-1 || !waits && elapsed%witnessTicks == 0
}

// expireLeader makes a learner forget a leader that has been silent for long. A voter does so when it
// campaigns. Without that, a learner would report a quorum that no longer exists.
func (c *Core) expireLeader() {
	if c.leader != 0 && !c.leads && c.SilentTicks(c.leader) >= learnerTimeout && slices.Contains(c.Members().Learners, c.id) {
		_ = c.raw.ForgetLeader() // a learner is never a candidate
	}
}

// learnerTimeout is the number of silent ticks after which a learner forgets its leader.
const learnerTimeout = 10 * ElectionTicks

// Campaign starts an election now if this replica is a voter. It is used when the owner starts on
// this replica and the group has no leader.
func (c *Core) Campaign() {
	if !c.Alone() && slices.Contains(c.Members().Voters, c.id) {
		_ = c.raw.Campaign()
	}
}

// Gone reports that the process of a peer has exited, or appears to have. If that peer was the
// leader, this replica forgets it and schedules a campaign without waiting for the election
// timeout.
func (c *Core) Gone(peer uint64) {
	if c.Alone() {
		return
	}
	c.raw.ReportUnreachable(peer)
	if peer != c.leader && (peer != c.backoff.leader || !c.backoff.waits(c)) || c.leads {
		return
	}
	c.backoff.leader = 0
	if c.raw.ForgetLeader() == nil {
		c.campaign = c.ticks + campaignDelay(c.Members().Voters, c.id)
		if c.witness {
			c.campaign += 2 * ElectionTicks
		}
	}
}

// campaignDelay returns how many ticks a voter waits before it campaigns to replace a lost leader.
// The delays differ between voters to avoid split votes.
func campaignDelay(voters []uint64, id uint64) uint64 {
	rank := 0
	for _, v := range voters {
		if v < id {
			rank++
		}
	}
	return uint64(2 + 2*rank)
}

// Transfer starts a leadership transfer to a voter. A follower may name only itself.
func (c *Core) Transfer(to uint64) {
	if !c.Alone() {
		c.raw.TransferLeader(to)
	}
}

// ForceCampaign sends MsgTimeoutNow to a voter, even if that voter's log is not up to date; the
// election decides whether it may lead. It is for a leader that cannot send the tail of its log to
// its followers.
func (c *Core) ForceCampaign(to uint64) {
	if c.leads {
		c.out = append(c.out, Message{To: to, From: c.id, Raft: &pb.Message{Type: pb.MsgTimeoutNow, To: to, From: c.id, Term: c.term}})
	}
}

// Transferring reports whether this leader has started a leadership transfer and is still waiting
// for the target to catch up with its log.
func (c *Core) Transferring() bool {
	if c.Alone() {
		return false
	}
	to, waits := c.raw.BasicStatus().LeadTransferee, false
	c.raw.WithProgress(func(id uint64, _ raft.ProgressType, p raftProgress) {
		waits = waits || id == to && p.Match < c.log.last()
	})
	return c.leads && to != 0 && waits
}

// RetryStateTransfers makes this leader resend MsgSnap to the followers that have not yet confirmed
// a state transfer, in case the message or the response was lost.
func (c *Core) RetryStateTransfers() {
	if !c.leads || c.Alone() {
		return
	}
	var waiting []uint64
	c.raw.WithProgress(func(id uint64, _ raft.ProgressType, p raftProgress) {
		if p.State == tracker.StateSnapshot {
			waiting = append(waiting, id)
		}
	})
	for _, id := range waiting {
		c.raw.ReportSnapshot(id, raft.SnapshotFailure)
	}
}
