package replication

import (
	"cmp"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
)

// This file simulates the loss of quorum, and an operator who accepts it with `remora dev
// accept-loss --accept-data-loss`. The volume continues with the data of one replica, the survivor.
// The new history diverges from the old one at the first index that the survivor was missing.

// loseMajority destroys enough voters and their disks that the group loses quorum. Node n survives.
func (s *sim) loseMajority(n *simNode) {
	s.mu.Lock()
	named := slices.Clone(s.object.members)
	may := s.ready && s.object.several && !s.object.pending && s.object.survivor == 0 && s.object.losses < s.plan.losses()
	s.mu.Unlock()
	var voters []uint64
	for _, m := range named {
		if m.Role != members.Learner {
			voters = append(voters, m.ID)
		}
	}
	if !may || len(voters) < 3 || s.copies() < 3 || !slices.Contains(voters, n.id) || !n.whole() {
		return
	}
	stay := 1 + s.rng.IntN(len(voters)/2) // fewer than a quorum, including n
	stays := []uint64{n.id}
	for _, id := range voters {
		if len(stays) < stay && id != n.id && s.node(id).whole() {
			stays = append(stays, id)
		}
	}
	s.mu.Lock()
	s.object.losses++
	s.object.pending = true
	s.mu.Unlock()
	s.fault("majority lost", "%v stay of %v", stays, voters)
	for _, id := range voters {
		if x := s.node(id); !slices.Contains(stays, id) && !x.gone {
			x.away = false
			s.lose(x)
		}
	}
	s.after(s.between(100*time.Millisecond, 1500*time.Millisecond), s.acceptLoss)
}

// acceptLoss continues the volume with the surviving replica that has the most up-to-date log.
func (s *sim) acceptLoss() {
	var best *simNode
	for _, m := range s.members() {
		n := s.node(m.ID)
		if m.Role == members.Learner && (s.origin == nil || !n.whole()) || n.gone {
			continue
		}
		l := n.life
		// Wait until every surviving voter responds.
		if n.away || l == nil || !l.opened.Load() || l.closing.Load() || l.applying.Load() || n.thaws() > 0 {
			s.after(100*time.Millisecond, s.acceptLoss)
			return
		}
		if at := l.group.Status(); best == nil || at.ReplacingState == best.life.group.Status().ReplacingState && longer(at, best.life.group.Status()) || !at.ReplacingState && best.life.group.Status().ReplacingState {
			best = n
		}
	}
	if !best.whole() { // the missing content no longer exists anywhere
		s.worked("volumes without a complete survivor", 1)
		s.ended = true
		return
	}
	s.note("the loss is accepted: node %d goes on", best.id)
	s.mu.Lock()
	s.object.members = []members.Member{{ID: best.id, Role: members.Voter, Filled: true}}
	s.object.survivor, s.object.index, s.object.pending = best.id, 0, false
	clear(s.oracle.leaders)
	s.oracle.loss = &simLoss{node: best.id, above: best.part.committed, end: s.oracle.next}
	s.mu.Unlock()
	for _, n := range s.nodes {
		if n != best {
			n.away, n.forgotten = false, true
			if !n.gone {
				s.lose(n)
			}
		}
	}
	cut := faultfs.Killed
	if s.chance(0.3) {
		cut = simCut(s.rng)
	}
	s.crashNow(best.life, cut)
	s.restart(best)
}

// longer reports whether the log of a is more up to date than that of b, by Raft's definition.
func longer(a, b Status) bool {
	return cmp.Or(cmp.Compare(a.Group.LastTerm, b.Group.LastTerm), cmp.Compare(a.Group.Last, b.Group.Last)) > 0
}

// simLoss describes an accepted loss of quorum.
type simLoss struct {
	node  uint64
	above record.Index              // the survivor's commit index; entries up to it must survive
	end   record.Index              // the first index that the group had not committed
	log   map[record.Index]simEntry // the survivor's entries, committed or not; all must survive
	over  bool
}

// forced records the survivor's log when it restarts as the only member. All of those entries must
// survive. The caller holds s.mu.
func (o *simOracle) forced(l *simLife) {
	if o.loss == nil || o.loss.over || o.loss.node != l.n.id {
		return
	}
	o.loss.log = map[record.Index]simEntry{}
	for _, e := range l.group.core().Entries() {
		at := simEntry{term: e.Term}
		if e.Type == pb.EntryNormal && len(e.Data) > 0 {
			_, name, err := consensus.DecodeName(e.Data)
			if err != nil {
				o.s.violateLocked("node %d: %v", l.n.id, err)
			}
			at.name = name
		}
		o.loss.log[record.Index(e.Index)] = at
	}
}

// diverges reports whether an accepted data loss allows an index to hold a different entry than
// before. If so, it truncates the oracle's history at that index.
func (o *simOracle) diverges(index record.Index, node uint64) bool {
	if o.loss == nil || o.loss.over || node != o.loss.node || index <= o.loss.above {
		return false
	}
	o.loss.over = true
	o.s.work["histories that ended with a majority"]++
	o.s.work["committed entries lost with a majority"] += int(o.next - index)
	for i := index; i < o.next; i++ {
		delete(o.log, i)
	}
	o.next = 1
	o.at, o.opened = make([]record.Acceptance, 1), map[uint64]simEpoch{}
	clear(o.keys)
	clear(o.blocks)
	o.stepAll()
	for epoch, seq := range o.acked {
		if have := o.opened[epoch].last; seq > have {
			o.s.work["acknowledged records lost with a majority"] += int(seq - have)
			o.acked[epoch] = have
		}
	}
	return true
}

// checkSurvivor checks that the survivor of a quorum loss commits the entries that were in its log.
func (o *simOracle) checkSurvivor(index record.Index, e simEntry) {
	if o.loss == nil || e.node != o.loss.node {
		return
	}
	if had, ok := o.loss.log[index]; ok && (had.term != e.term || had.name != e.name) {
		o.s.violateLocked("node %d commits %v of term %d at index %d, "+
			"but its log had %v of term %d there when it became the only member",
			e.node, e.name, e.term, index, had.name, had.term)
	}
	o.loss.over = o.loss.over || index >= o.loss.end
}
