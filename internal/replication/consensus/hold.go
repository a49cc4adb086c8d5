package consensus

import (
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The leader delays some appends (docs/decisions/0024). To Raft, this looks like network latency.
//
//   - An append without entries only announces a new commit index. It is delayed until the next
//     append replaces it, or until the next tick. For an owner that waits for each record, such
//     appends would otherwise be half of all messages. A follower that hosts the owner is waiting
//     for the commit index, so its appends are never delayed.
//   - With three voters, the leader needs an acknowledgment from only one follower. The fastest
//     follower gets its appends immediately. Appends to the other follower are merged and delayed
//     until the driver calls Late: shortly after HasLate becomes true, or somewhat later while
//     FollowerHas shows that no commit needs them. That follower then writes, syncs and responds
//     once for all of them. If it is nevertheless the first to acknowledge an entry, it becomes the
//     fastest follower.

// delayed holds the appends that the leader has not sent yet.
type delayed struct {
	held     map[uint64]*pb.Message // the delayed append for each peer
	fastest  uint64                 // the follower that last acknowledged an entry first; 0 if unknown
	maxAcked uint64                 // the highest index that a voting follower has acknowledged
	owners   map[uint64]uint64      // tick of each peer's last proposal
}

// maxLate is the number of delayed entries at which an append is sent regardless. It is below
// Raft's MaxInflightMsgs.
const maxLate = 48

// hold delays m, possibly merging it with the append that is already delayed for the same peer, and
// returns true. It returns false if the caller must send m now. To preserve ordering, it may first
// add the earlier delayed append to out.
func (d *delayed) hold(c *Core, m *pb.Message, out *Output) bool {
	h := d.held[m.To]
	switch {
	case m.Type == pb.MsgHeartbeat || m.Type == pb.MsgHeartbeatResp:
		return false
	case m.Type == pb.MsgApp && len(m.Entries) == 0 && !d.ownerElsewhere(c, m.To):
		if h != nil && len(h.Entries) > 0 && h.Term == m.Term {
			h.Commit = max(h.Commit, m.Commit)
		} else {
			d.held[m.To] = m
		}
		return true
	case m.Type == pb.MsgApp && len(m.Entries) > 0 && d.late(c, m.To):
		if h != nil && len(h.Entries) > 0 && h.Term == m.Term && h.Index+uint64(len(h.Entries)) == m.Index {
			both := *h
			both.Entries = slices.Concat(h.Entries, m.Entries)
			both.Commit = max(h.Commit, m.Commit)
			m = &both
		} else {
			d.sendHeld(c, m.To, out)
		}
		d.held[m.To] = m
		if len(m.Entries) >= maxLate {
			d.sendHeld(c, m.To, out)
		}
		return true
	}
	d.sendHeld(c, m.To, out)
	return false
}

// sendHeld sends the append that was delayed for a peer. An append without entries is dropped
// instead, because another message is about to follow.
func (d *delayed) sendHeld(c *Core, to uint64, out *Output) {
	if h := d.held[to]; h != nil && len(h.Entries) > 0 {
		out.Messages = append(out.Messages, Message{To: to, From: c.id, Raft: h})
	}
	delete(d.held, to)
}

// late reports whether appends to a follower may be delayed, because the other follower responds
// faster and is enough for a quorum.
func (d *delayed) late(c *Core, to uint64) bool {
	m := c.Members()
	return c.leads && d.fastest != 0 && to != d.fastest && len(m.Voters) == 3 && len(m.VotersOutgoing) == 0 &&
		slices.Contains(m.Voters, to) && slices.Contains(m.Voters, d.fastest) && !d.ownerElsewhere(c, to) &&
		!c.BypassesDisk()
}

// ownerElsewhere reports whether a peer hosts the volume's owner, judging by its recent proposals.
func (d *delayed) ownerElsewhere(c *Core, peer uint64) bool {
	at, owns := d.owners[peer]
	return owns && c.ticks-at < ElectionTicks
}

// observeAck tracks which voter acknowledges entries first. It ignores learners, whose appends are
// not delayed and whose acknowledgments do not count toward the quorum.
func (d *delayed) observeAck(c *Core, m *pb.Message) {
	if !c.leads || m.Reject || m.Term != c.term || m.Index <= d.maxAcked || !slices.Contains(c.Members().Voters, m.From) {
		return
	}
	d.maxAcked = m.Index
	if m.From == d.fastest {
		return
	}
	d.fastest = m.From
	if h := d.held[m.From]; h != nil && len(h.Entries) > 0 {
		c.out = append(c.out, Message{To: m.From, From: c.id, Raft: h})
		delete(d.held, m.From)
	}
}

// HasLate reports whether any delayed appends are waiting for a call of Late.
func (c *Core) HasLate() bool {
	for _, h := range c.delayed.held {
		if len(h.Entries) > 0 {
			return true
		}
	}
	return false
}

// Last returns the last index of the log.
func (c *Core) Last() uint64 { return c.log.last() }

// FollowerHas reports whether a voting follower has acknowledged the log up to index to this leader.
// The commit of those entries then does not depend on any delayed append.
func (c *Core) FollowerHas(index uint64) bool { return c.delayed.maxAcked >= index }

// Late queues the delayed appends that contain entries for the next Ready.
func (c *Core) Late() { c.delayed.release(c, func(m *pb.Message) bool { return len(m.Entries) > 0 }) }

// release queues the delayed appends that match which, or all of them if which is nil, for the next
// Ready.
func (d *delayed) release(c *Core, which func(*pb.Message) bool) {
	if len(d.held) == 0 {
		return
	}
	// Iterate in sorted order to keep simulations deterministic.
	for _, id := range slices.Sorted(maps.Keys(d.held)) {
		if m := d.held[id]; which == nil || which(m) {
			if c.leads {
				c.out = append(c.out, Message{To: id, From: c.id, Raft: m})
			}
			delete(d.held, id)
		}
	}
}
