package replication

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/members"
)

// simObject is the membership part of the simulated Volume object. It is guarded by sim.mu.
type simObject struct {
	index    uint64 // index of the last membership change that a leader reported
	members  []members.Member
	copies   int    // desired number of voters
	several  bool   // the volume has or had more than one replica
	survivor uint64 // the replica that is being forced to be the only member; 0 if none
	pending  bool   // quorum is lost, and the loss has not been accepted yet
	losses   int    // number of membership changes started so far
}

// members returns the members that the replicas see in the Volume object.
func (s *sim) members() []members.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.object.members, func(m members.Member) bool { return m.ID == s.object.survivor }); i >= 0 {
		return []members.Member{s.object.members[i]}
	}
	return slices.Clone(s.object.members)
}

func (s *sim) copies() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.object.copies
}

// changed updates the Volume object with the membership that a leader reports.
func (l *simLife) changed(index uint64, voters, learners []uint64, leads bool) {
	s := l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if !leads || l.dead.Load() || index <= s.object.index {
		return
	}
	s.object.index = index
	s.object.members = slices.DeleteFunc(s.object.members, func(m members.Member) bool {
		gone := m.Role != members.Learner && !slices.Contains(voters, m.ID) && !slices.Contains(learners, m.ID)
		if gone && m.Role == members.Voter {
			s.work["replicas evicted"]++
		}
		return gone
	})
	for i := range s.object.members {
		if m := &s.object.members[i]; m.Role == members.Voter && slices.Contains(learners, m.ID) {
			m.Role = members.Learner
		}
		if m := &s.object.members[i]; m.Role == members.Learner && slices.Contains(voters, m.ID) {
			m.Role = members.Voter
			s.work["learners that became voters"]++
		}
	}
}

// replaceNode replaces a voter with an empty node. The voter either fails or leaves gracefully.
func (s *sim) replaceNode(n *simNode) {
	s.mu.Lock()
	i := slices.IndexFunc(s.object.members, func(m members.Member) bool { return m.ID == n.id })
	if i < 0 || !s.settled() || !s.object.several || s.object.losses == s.plan.losses() {
		s.mu.Unlock()
		return
	}
	s.object.losses++
	s.object.members[i].Role = members.Leaving
	id, copies := uint64(len(s.nodes))+1, s.object.copies
	s.object.members = append(s.object.members, members.Member{ID: id, Role: members.Learner, Witness: n.witness})
	s.mu.Unlock()
	fails := copies > 2 && s.chance(0.5) && s.canLoseForReplacement(n)
	switch {
	case fails && s.plan.changes && s.chance(0.4):
		s.fault("node away", "node %d, whose disk comes back, and node %d comes", n.id, id)
		s.goAway(n)
	case fails:
		s.fault("node lost", "node %d with its disk, node %d comes", n.id, id)
		s.lose(n)
	default:
		s.fault("node leaves", "node %d, node %d comes", n.id, id)
	}
	s.join(id, n.witness)
}

// settled reports whether the membership matches the desired one and no node is down or corrupt.
// The caller holds s.mu.
func (s *sim) settled() bool {
	o := &s.object
	return s.ready && !slices.ContainsFunc(o.members, func(m members.Member) bool { return m.Role != members.Voter }) && len(o.members) == o.copies && o.survivor == 0 && !o.pending &&
		// a node with bit rot needs its peers for repair
		!slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.rotten || n.away })
}

// lose removes a node and its disk permanently.
func (s *sim) lose(n *simNode) {
	n.gone = true
	if n.life != nil {
		s.kill(n.life)
	}
}

// join starts an empty node that the Volume object already lists.
func (s *sim) join(id uint64, witness bool) {
	fresh := s.addNode(id)
	fresh.witness = witness
	s.startNode(fresh)
	s.ticks(fresh)
	s.fillSoon(fresh)
}

// canLoseForReplacement reports whether a node may be lost with its disk. With two full replicas
// and a witness, the other full replica must be complete, because an unfinished rebuild is already
// the one failure that the group tolerates. The same holds for corrupt metadata: that replica
// cannot send its placed content until it has a state again, so the witness must stay until then.
func (s *sim) canLoseForReplacement(lost *simNode) bool {
	for _, n := range s.nodes {
		if n != lost && !n.gone && n.damaged.Load() {
			return false
		}
		// The other replica may be in the process of being evicted, which the Volume object does
		// not show yet.
		if s.plan.witness && n.changes() {
			return false
		}
		if !s.plan.witness || n == lost || n.witness || n.gone || lost.witness && !n.damaged.Load() {
			continue
		}
		l := n.life
		if n.damaged.Load() || l == nil || !l.opened.Load() || l.closing.Load() || l.applying.Load() || l.group.replica.ReplacingState() || !l.group.Store().Filler.Complete() {
			return false
		}
	}
	return true
}

// membersSoon periodically reconciles the Volume object: it updates the Filled flags and stops the
// nodes that are no longer members.
func (s *sim) membersSoon() {
	s.after(50*time.Millisecond, s.membersSoon)
	if s.plan.changes || s.plan.witness { // a witness can cause the eviction of a member that is down for too long
		s.addMissingReplicas()
	}
	named := s.members()
	for _, n := range s.nodes {
		i := slices.IndexFunc(named, func(m members.Member) bool { return m.ID == n.id })
		l := n.life
		if i < 0 && !n.gone {
			s.note("node %d is no member any more", n.id)
			s.lose(n)
		}
		if i < 0 || l == nil || !l.opened.Load() || l.closing.Load() || l.applying.Load() || named[i].Role != members.Learner {
			continue
		}
		filled := named[i].Filled && !l.group.Unfilled() || l.group.Filled()
		if filled == named[i].Filled {
			continue
		}
		if filled && !n.witness {
			s.hasAll(l)
		}
		s.mu.Lock()
		for k := range s.object.members {
			if s.object.members[k].ID == n.id {
				s.object.members[k].Filled = filled
				n.filled = n.filled || filled
			}
		}
		s.mu.Unlock()
		if s.note("node %d is filled: %v", n.id, filled); !filled {
			s.work["learners that lost their rebuilt status"]++
		}
	}
}

// hasAll checks that a replica that reports a complete rebuild misses only blocks of its origin.
func (s *sim) hasAll(l *simLife) {
	if l.n.rotten || l.n.damaged.Load() || l.group.replica.ReplacingState() {
		return
	}
	st, err := l.stateOf()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.violateLocked("node %d: %v", l.n.id, err)
	} else if err := s.checkCovered(l.n, st); err != nil {
		s.violateLocked("node %d reports a complete rebuild, but %v", l.n.id, err)
	}
}

// changes reports whether the node's log has a membership change that is not known to be committed,
// or that has left only one voter.
func (n *simNode) changes() bool {
	l := n.life
	if l == nil || l.alone || !l.opened.Load() {
		return false
	}
	g := l.group
	committed, _ := g.core().Delivered()
	return len(g.core().Members().Voters) == 1 || slices.ContainsFunc(g.core().Entries(), func(e pb.Entry) bool {
		return e.Index > committed && e.Type != pb.EntryNormal
	})
}
