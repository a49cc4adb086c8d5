package recordlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// graceTicks is how long the leader waits for an unreachable voter before it relies on a voter with
// a full disk. Writes block during that time and fail with ENOSPC afterward, so it must cover a
// restart.
const graceTicks = 600

// spacePlan is the leader's view of the group's disks, and the write limit that follows from it.
type spacePlan struct {
	since   int // tick at which this replica became the leader
	reports map[uint64]spaceReport
	// withheld is, for each peer, the last index that was not sent because the peer's disk was
	// full. The map entry stays until the peer has that index.
	withheld map[uint64]uint64

	limit    wire.Room // least free space in the quorum
	fullest  int64     // least free space of the other voters that are reachable
	quorum   []uint64  // the voters that the limit relies on
	excluded []uint64  // members with full disks that receive no records
	scratch  []members.Space
}

func newSpacePlan() spacePlan {
	p := spacePlan{reports: map[uint64]spaceReport{}, withheld: map[uint64]uint64{}}
	p.reset(0)
	return p
}

// reset discards the information from an earlier term of leadership.
func (p *spacePlan) reset(tick int) {
	clear(p.reports)
	clear(p.withheld)
	p.since, p.limit, p.fullest = tick, wire.Room{Bytes: wire.Unlimited}, wire.Unlimited
	p.quorum, p.excluded = p.quorum[:0], p.excluded[:0]
}

func (p *spacePlan) limitBy(s members.Space) {
	if s.Bytes < p.limit.Bytes {
		p.limit = wire.Room{Bytes: s.Bytes, Replica: s.ID}
	}
}

// spaceOf returns what the leader knows about a member's disk; up is false for a member that has
// been unreachable for longer than graceTicks.
func (r *Room) spaceOf(id uint64) (s members.Space, up bool) {
	l := r.log
	s = members.Space{ID: id, Bytes: wire.Unlimited}
	if id == l.replica.ID {
		if !l.Owner.active() { // the owner checks its own disk, where it can also reclaim space
			s.Bytes = r.here
		}
		return s, true
	}
	report, lastSeen := r.plan.reports[id], r.plan.since
	if report.Replica != 0 {
		s.Bytes, lastSeen = report.Bytes, report.tick
	}
	s.Unreachable, s.Behind = !r.isFresh(report), r.plan.withheld[id] != 0
	return s, l.ticks-lastSeen < graceTicks
}

// replan recomputes the quorum, the limit and the excluded members.
func (r *Room) replan() {
	p, conf := &r.plan, r.log.core.Members()
	r.forgetCaughtUp()
	p.limit, p.fullest, p.quorum = wire.Room{Bytes: wire.Unlimited}, wire.Unlimited, p.quorum[:0]
	r.addQuorumOf(conf.Voters)
	r.addQuorumOf(conf.VotersOutgoing)

	degrade := p.limit.Bytes >= members.WorthDegrading
	for _, ids := range [...][]uint64{conf.Voters, conf.VotersOutgoing, conf.Learners} {
		for _, id := range ids {
			s, _ := r.spaceOf(id)
			votes := !slices.Contains(conf.Learners, id)
			if id == r.log.replica.ID {
				p.limitBy(s) // the leader stores every record
				continue
			}
			r.setExcluded(s, s.Full() && (degrade || s.Behind || !votes) &&
				!slices.Contains(p.quorum, id) && id != r.log.core.Proposer())
			if votes && !s.Unreachable {
				p.fullest = min(p.fullest, s.Bytes)
			}
			if votes && !s.Unreachable && !s.Behind && !degrade {
				p.limitBy(s)
			}
		}
	}
	p.excluded = slices.DeleteFunc(p.excluded, func(id uint64) bool { return !members.In(conf, id) })
}

// addQuorumOf adds the best quorum of one voter set to the plan.
func (r *Room) addQuorumOf(voters []uint64) {
	p := &r.plan
	p.scratch = p.scratch[:0]
	for _, id := range voters {
		if s, up := r.spaceOf(id); up {
			p.scratch = append(p.scratch, s)
		}
	}
	for _, s := range members.BestQuorum(p.scratch, len(voters)/2+1) {
		p.quorum = append(p.quorum, s.ID)
		p.limitBy(s)
	}
}

func (r *Room) forgetCaughtUp() {
	if len(r.plan.withheld) == 0 {
		return
	}
	peers := r.log.core.Status().Peers
	for id, index := range r.plan.withheld {
		if peer, member := peers[id]; !member || peer.Match >= index {
			delete(r.plan.withheld, id)
		}
	}
}

func (r *Room) setExcluded(s members.Space, excluded bool) {
	p, replica := &r.plan, r.log.replica
	switch i := slices.Index(p.excluded, s.ID); {
	case excluded && i < 0:
		p.excluded = append(p.excluded, s.ID)
		replica.Logger.Warn("the disk of a replica is full; writes continue without that replica",
			"peer", local.Name(s.ID), "free_bytes", s.Bytes)
	case !excluded && i >= 0:
		p.excluded = slices.Delete(p.excluded, i, i+1)
		replica.Logger.Info("resuming replication to a replica whose disk was full",
			"peer", local.Name(s.ID), "free_bytes", s.Bytes)
	}
}

// withholds reports whether a message must be dropped because its recipient cannot store it.
// Raft would otherwise resend the recipient's whole backlog after every heartbeat.
func (r *Room) withholds(m *pb.Message) bool {
	isRecord := func(e pb.Entry) bool { return e.Type == pb.EntryNormal && len(e.Data) > 0 }
	if m.Type != pb.MsgApp || !slices.Contains(r.plan.excluded, m.To) || !slices.ContainsFunc(m.Entries, isRecord) {
		return false
	}
	r.plan.withheld[m.To] = max(r.plan.withheld[m.To], m.Entries[len(m.Entries)-1].Index)
	return true
}

// handOverIfFull moves leadership off a full disk if a quorum of other voters has space. The
// owner's replica keeps leading: its writes fail in any case.
func (r *Room) handOverIfFull() {
	l := r.log
	if r.here >= members.LowSpace || slices.Contains(r.plan.quorum, l.replica.ID) || l.Owner.active() {
		return
	}
	for _, id := range r.plan.quorum {
		if s, _ := r.spaceOf(id); s.Unreachable || s.Bytes < members.WorthDegrading {
			return
		}
	}
	v := l.Membership.view()
	l.Membership.take(v, members.Successor(v, func(id uint64) bool { return slices.Contains(r.plan.quorum, id) }))
}
