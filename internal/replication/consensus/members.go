package consensus

import (
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// This file handles membership changes.

// membership is the Raft configuration that applies from an index on.
type membership struct {
	index uint64
	conf  *pb.ConfState
}

// Change proposes a membership change. Only the leader can do so. A change of voters enters joint
// consensus, in which both the old and the new voters must form a quorum, until Leave ends it.
func (c *Core) Change(changes []pb.ConfChangeSingle) error {
	if c.Alone() {
		return errAlone
	}
	if c.log.base == 0 && c.delivered > 0 {
		// The initial membership is not in the log. Compact the first entry, so that a new member
		// must receive a state transfer, which includes the membership.
		c.compact(1)
	}
	cc := pb.ConfChangeV2{Changes: changes}
	for _, change := range changes {
		if change.Type == pb.ConfChangeAddNode || slices.Contains(c.Members().Voters, change.NodeID) {
			cc.Transition = pb.ConfChangeTransitionJointExplicit
		}
	}
	return c.raw.ProposeConfChange(cc)
}

// Leave proposes to leave joint consensus, and returns the index of that entry. If Raft ignores the
// proposal, the group is still in joint consensus after that index is committed.
func (c *Core) Leave() (index uint64, err error) {
	if c.Alone() {
		return 0, errAlone
	}
	index = c.log.last() + 1
	return index, c.raw.ProposeConfChange(pb.ConfChangeV2{})
}

// Joint reports whether the group is in joint consensus.
func (c *Core) Joint() bool { return len(c.Members().VotersOutgoing) > 0 }

// Bootstrap sets the initial membership of a replica that has neither a log nor members. The driver
// must already have stored the membership durably.
func (c *Core) Bootstrap(members *pb.ConfState) error {
	if c.Alone() || !c.Empty() || len(c.Members().Voters) > 0 {
		return errors.New("cannot bootstrap a replica that already has a log or members")
	}
	for _, id := range members.Voters {
		add := []pb.ConfChangeSingle{{Type: pb.ConfChangeAddNode, NodeID: id}}
		c.raw.ApplyConfChange(pb.ConfChangeV2{Changes: add})
	}
	c.log.initial, c.members = members, []membership{{0, members}}
	return nil
}

// Confirm appends an empty entry to this leader's log and returns its index. The append carries the
// current commit index, so once the empty entry is committed, a quorum has durably stored that
// commit index.
func (c *Core) Confirm() (index uint64, err error) {
	if c.Alone() {
		return 0, errAlone
	}
	index = c.log.last() + 1
	return index, c.raw.Propose(nil)
}

func confChange(e *pb.Entry) (pb.ConfChangeI, error) {
	if e.Type == pb.EntryConfChange {
		var cc pb.ConfChange
		return &cc, cc.Unmarshal(e.Data)
	}
	var cc pb.ConfChangeV2
	return &cc, cc.Unmarshal(e.Data)
}

func (c *Core) membersAt(index uint64) *pb.ConfState {
	conf := c.members[0].conf
	for _, m := range c.members {
		if m.index <= index {
			conf = m.conf
		}
	}
	return conf
}

// isQuorum reports whether the voters that count are a quorum, in both halves of a joint consensus.
func (c *Core) isQuorum(counts func(id uint64) bool) bool {
	majority := func(voters []uint64) bool {
		n := 0
		for _, id := range voters {
			if counts(id) {
				n++
			}
		}
		return len(voters) == 0 || n > len(voters)/2
	}
	return majority(c.Members().Voters) && majority(c.Members().VotersOutgoing)
}
