package replication

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
)

// This file simulates changes to the number of replicas, nodes that return with their old disk
// after a long outage, and nodes that are lost during a membership change. It updates the Volume
// object as `remora dev replicas`, `return-node` and `fail-node` do.

// changeMembers starts a random membership change, or injects a fault into one.
func (s *sim) changeMembers(n *simNode) {
	switch s.rng.IntN(9) {
	case 0, 1:
		s.replaceNode(n)
	case 2, 3:
		if s.plan.witness { // with a witness, the number of replicas is fixed
			s.changePlaces(n)
		} else {
			s.grow()
		}
	case 4:
		if s.plan.witness {
			s.replaceNode(n)
		} else {
			s.shrink()
		}
	case 5:
		s.awayForLong(n)
	case 6:
		s.lostInTheMiddle(n)
	case 7:
		s.loseMajority(n)
	case 8:
		s.damageMetadata(n)
	}
	s.disturb()
}

// changePlaces simulates a pod starting on the witness's node: a new full replica and a new witness
// replace node n and the old witness. No node fails.
func (s *sim) changePlaces(n *simNode) {
	s.mu.Lock()
	o := &s.object
	if n.witness || !slices.ContainsFunc(o.members, func(m members.Member) bool { return m.ID == n.id }) || !s.begins() {
		s.mu.Unlock()
		return
	}
	for i := range o.members {
		if m := &o.members[i]; m.Witness || m.ID == n.id {
			m.Role = members.Leaving
		}
	}
	id := uint64(len(s.nodes)) + 1
	o.members = append(o.members, members.Member{ID: id, Role: members.Learner}, members.Member{ID: id + 1, Role: members.Learner, Witness: true})
	s.mu.Unlock()
	s.fault("places changed", "node %d and the witness leave, node %d and witness %d come", n.id, id, id+1)
	s.join(id, false)
	s.join(id+1, true)
}

// disturb may schedule a crash of a random node.
func (s *sim) disturb() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	switch s.rng.IntN(4) {
	case 0:
		if l := n.life; l != nil && l.opened.Load() && !l.closing.Load() {
			s.faultAt("crash at a call", n, l)
		}
	case 1:
		s.after(s.between(0, 400*time.Millisecond), func() {
			if l := n.life; l != nil && l.opened.Load() && !l.closing.Load() && !s.healing {
				s.faultAt("crash", n, l)
			}
		})
	}
}

// begins reports whether a membership change may start, and counts it if so. The caller holds s.mu.
func (s *sim) begins() bool {
	if !s.settled() || s.object.losses >= s.plan.losses() {
		return false
	}
	s.object.losses++
	return true
}

// grow increases the desired number of replicas. addMissingReplicas then adds the empty nodes.
func (s *sim) grow() {
	s.mu.Lock()
	before := s.object.copies
	if before >= 5 || !s.begins() {
		s.mu.Unlock()
		return
	}
	n := 3
	if before == 3 || s.chance(0.3) {
		n = 5
	}
	s.object.copies, s.object.several = n, true
	s.mu.Unlock()
	s.fault("grows", "from %d to %d copies", before, n)
}

// shrink reduces the desired number of replicas. It keeps fully rebuilt replicas, the owner's
// first.
func (s *sim) shrink() {
	var whole []uint64
	for _, n := range s.nodes {
		if l := n.life; !n.gone && l != nil && !l.alone && l.opened.Load() && !l.closing.Load() && l.group.Filled() {
			whole = append(whole, n.id)
		}
	}
	owns := func(id uint64) int {
		if o := s.owner; o != nil && o.l.n.id == id {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(whole, func(a, b uint64) int { return cmp.Compare(owns(a), owns(b)) })
	s.mu.Lock()
	before, n := s.object.copies, 1
	if before == 5 && s.chance(0.5) {
		n = 3
	}
	if before <= n || len(whole) < n || !s.begins() {
		s.mu.Unlock()
		return
	}
	s.object.copies = n
	for i := range s.object.members {
		if m := &s.object.members[i]; !slices.Contains(whole[:n], m.ID) {
			m.Role = members.Leaving
		}
	}
	s.mu.Unlock()
	s.fault("shrinks", "from %d to %d copies: %v", before, n, whole[:n])
}

// awayForLong starts a long outage of a node, which later returns with its old disk.
func (s *sim) awayForLong(n *simNode) {
	s.mu.Lock()
	may := s.object.copies > 2 && !n.gone && n.life != nil && s.begins()
	s.mu.Unlock()
	if may {
		s.fault("node away", "node %d, whose disk comes back", n.id)
		s.goAway(n)
	}
}

// goAway crashes a node and schedules its return.
func (s *sim) goAway(n *simNode) {
	n.away = true
	if n.life != nil {
		s.crashNow(n.life, simCut(s.rng))
	}
	s.after(s.between(300*time.Millisecond, 4*time.Second), func() { s.comeBack(n) })
}

// comeBack restarts a node after an outage, with its outdated disk.
func (s *sim) comeBack(n *simNode) {
	if n.away {
		n.away = false
		s.note("node %d comes back", n.id)
		s.startNode(n)
	}
}

// whole reports whether the node's replica is running and has all content, without corruption.
func (n *simNode) whole() bool {
	l := n.life
	if n.gone || l == nil || !l.opened.Load() || l.closing.Load() || n.rotten || n.damaged.Load() || l.group.replica.ReplacingState() {
		return false
	}
	return l.group.replica.HasContent()
}

// serves reports whether the node is a running witness that has joined the group.
func (n *simNode) serves() bool {
	l := n.life
	return n.witness && !n.gone && l != nil && l.opened.Load() && !l.closing.Load() && l.group.Filled()
}

// canLose reports whether the group survives the loss of a node's disk, even if the Volume object
// is outdated: no other node is lost or down, all possible voters are complete, and at least two of
// them remain.
func (s *sim) canLose(n *simNode, named []members.Member) bool {
	others, copies, voters := 0, 0, 0
	for _, m := range named {
		x := s.node(m.ID)
		votes := x.mayVote(m)
		if votes {
			voters++
		}
		switch {
		case x.gone || x.away:
			return false
		case x.alone(n.id):
			return false
		case x.hasLostVoter():
			return false
		case s.outvoted(x, n.id): // the Volume object may list a voter that Raft has not promoted yet
			return false
		case x == n || !votes:
		case !x.whole() && !x.serves():
			return false
		default:
			others++
			copies += x.copies()
		}
	}
	return others > 1 && copies > 0 && voters != 2 // a group of two voters tolerates no loss
}

// outvoted reports whether losing node id would cost the quorum of the incoming or the outgoing
// voters, as node x knows them.
func (s *sim) outvoted(x *simNode, id uint64) bool {
	l := x.life
	if l == nil || !l.opened.Load() || l.alone {
		return false
	}
	var conf *pb.ConfState
	l.group.log.Inspect(func(core *consensus.Core) { conf = core.Members() })
	for _, voters := range [][]uint64{conf.Voters, conf.VotersOutgoing} {
		left := 0
		for _, v := range voters {
			if v != id && !s.node(v).gone {
				left++
			}
		}
		if slices.Contains(voters, id) && left < len(voters)/2+1 {
			return true
		}
	}
	return false
}

// hasLostVoter reports whether the node's Raft membership includes a voter that is already lost,
// regardless of the Volume object.
func (n *simNode) hasLostVoter() bool {
	l := n.life
	if l == nil || !l.opened.Load() || l.alone {
		return false
	}
	of := l.group.Status().Group
	return of != nil && slices.ContainsFunc(of.Voters, func(id uint64) bool { return n.s.node(id).gone })
}

// mayVote reports whether a member may be a voter. A learner that was ever filled may have been
// promoted before the Volume object shows it.
func (n *simNode) mayVote(m members.Member) bool {
	return m.Role != members.Learner || m.Filled || n.filled
}

// copies returns 1 for a full replica and 0 for a witness.
func (n *simNode) copies() int {
	if n.witness {
		return 0
	}
	return 1
}

// alone reports whether this node's Raft membership has node id as the only voter. The Volume
// object may not show that yet.
func (n *simNode) alone(id uint64) bool {
	l := n.life
	if l == nil || !l.opened.Load() || l.alone {
		return false
	}
	of := l.group.Status().Group
	return of != nil && len(of.Voters) == 1 && of.Voters[0] == id
}

// lostInTheMiddle loses a node with its disk during a membership change. The node is either a
// learner that was never filled, or one whose loss the group survives.
func (s *sim) lostInTheMiddle(n *simNode) {
	s.mu.Lock()
	o := &s.object
	i := slices.IndexFunc(o.members, func(m members.Member) bool { return m.ID == n.id })
	if i < 0 || n.gone || !s.ready || o.pending || o.survivor != 0 || o.losses >= s.plan.losses() || s.settled() {
		s.mu.Unlock()
		return
	}
	named, copies := slices.Clone(o.members), o.copies
	s.mu.Unlock()
	role := named[i].Role
	if n.mayVote(named[i]) && (!s.canLose(n, named) || copies < 3 && role != members.Leaving) {
		return
	}
	s.mu.Lock()
	if o.losses++; role == members.Learner {
		o.members = slices.Delete(o.members, i, i+1)
	} else {
		o.members[i].Role = members.Leaving
	}
	s.mu.Unlock()
	s.fault("node lost in a change", "node %d, a %s, with its disk", n.id, role)
	s.lose(n)
}

// damageMetadata crashes a node and flips a bit in every block of its metadata.
func (s *sim) damageMetadata(n *simNode) {
	s.mu.Lock()
	named := slices.Clone(s.object.members)
	// During a membership change, this node may have the only copy of committed data.
	may := s.settled() && s.object.copies > 2
	s.mu.Unlock()
	if !may || !n.whole() || n.life.alone || !s.canLose(n, named) || !n.life.group.replica.OthersVote() {
		return // package sidecar, not a state transfer, replaces a replica that knows no other voters
	}
	s.fault("metadata damaged", "node %d", n.id)
	s.crashNow(n.life, simCut(s.rng))
	s.restart(n)
	dir := fmt.Sprintf("disk-0/replicas/%s/meta", n.part.replica)
	names, err := n.fs.List(dir)
	if err != nil {
		s.violate("node %d: list its metadata: %v", n.id, err)
	}
	slices.Sort(names)
	for _, name := range names {
		for off := int64(0); n.fs.Flip(dir+"/"+name, off, 4) == nil; off += 512 {
			n.damaged.Store(true)
		}
	}
}

// addMissingReplicas adds empty nodes if the Volume object lists too few members. It also restarts
// any process that opened its replica without peers, once the volume needs peers.
func (s *sim) addMissingReplicas() {
	s.mu.Lock()
	o := &s.object
	var join []members.Member
	stay, needs := 0, s.plan.witness
	for _, m := range o.members {
		if m.Role != members.Leaving {
			stay++
			needs = needs && !m.Witness
		}
	}
	for ; stay < o.copies && o.survivor == 0 && !o.pending; stay++ {
		m := members.Member{ID: uint64(len(s.nodes)+len(join)) + 1, Role: members.Learner, Witness: needs}
		o.members, join, needs = append(o.members, m), append(join, m), false
	}
	several, survivor := o.several, o.survivor
	s.mu.Unlock()
	if n := s.node(survivor); n != nil && n.life != nil && n.life.opened.Load() && n.life.group.WentAlone() {
		s.note("node %d went alone", n.id)
		s.mu.Lock()
		o.survivor = 0
		s.mu.Unlock()
	}
	for _, m := range join {
		s.note("node %d comes", m.ID)
		s.join(m.ID, m.Witness)
	}
	for _, n := range s.nodes {
		if l := n.life; several && l != nil && l.alone && l.opened.Load() && !l.closing.Load() && n.thaws() <= 0 && s.chance(0.2) {
			s.note("node %d: the replica is to be one of several", n.id)
			if s.chance(0.5) {
				s.stop(l)
			} else {
				s.faultAt("crash", n, l)
			}
		}
	}
}

// whyUnsettled returns why the membership does not yet match the desired one at the end of a run,
// or "" if it does.
func (s *sim) whyUnsettled() string {
	for _, m := range s.members() {
		if m.Role != members.Voter {
			return fmt.Sprintf("replica %d is a %s", m.ID, m.Role)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &s.object
	switch {
	case o.pending || o.survivor != 0:
		return "recovery from quorum loss is incomplete"
	case len(o.members) != o.copies:
		return "the number of replicas differs from the desired number"
	}
	for _, n := range s.nodes {
		if n.life != nil && n.life.alone && o.several {
			return "a replica still runs without peers"
		}
	}
	return ""
}
