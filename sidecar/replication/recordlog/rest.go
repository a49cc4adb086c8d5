package recordlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Rest lets the clock of a group that has nothing to do run slower: a process that wakes for every tick costs
// more than all that the ticks do.
//
//  1. A replica is idle when nothing but heartbeats and reports have passed for PeersConfig.IdleTicks. A
//     follower says so in its answers to heartbeats.
//  2. An idle leader rests when all members have said so lately, and says that in its heartbeats. So it never
//     does beside a replica that is away, or of a version that would take it for dead.
//  3. An idle follower rests while such heartbeats come.
//  4. Whoever wakes says so: the leader with its next heartbeat, a follower at once.
//
// No write waits for a tick, and nothing that is promised depends on clocks. Rest only delays the election
// after a leader has fallen silent while nobody needed it.
type Rest struct {
	log      *Log
	activeAt int            // tick
	idleAt   map[uint64]int // tick at which a peer has said last that it is idle, or rests
	agreed   int            // for how many ticks all have been idle
	woken    chan struct{}
}

// restSilence is for how many ticks the word of a peer counts: two heartbeats.
const idleMarkTicks = 2 * consensus.HeartbeatTicks

// Resting tells whether the clock may run slower, until Woken has an element.
func (r *Rest) Resting() bool {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.resting()
}

// resting: a leader has first said so twice, at the usual pace.
func (r *Rest) resting() bool { return r.agreed > idleMarkTicks || r.agreed > 0 && !r.log.core.Leads() }

// Woken has an element when a rest has ended.
func (r *Rest) Woken() <-chan struct{} { return r.woken }

// Wake ends a rest, and puts off the next.
func (r *Rest) Wake() {
	r.log.mu.Lock()
	defer r.log.unlock()
	r.wake()
}

func (r *Rest) wake() {
	r.activeAt = r.log.ticks
	r.end()
}

// end has the clock run as usual. A follower would take a leader that goes on resting for dead.
func (r *Rest) end() {
	if r.agreed == 0 {
		return
	}
	r.agreed = 0
	wake(r.woken)
	l := r.log
	if leader, term := l.core.Leader(); leader != 0 && !l.core.Leads() && !r.idle() {
		l.sender.sendRaft(leader,
			&pb.Message{Type: pb.MsgHeartbeatResp, From: l.replica.ID, To: leader, Term: term})
	}
}

func (r *Rest) idle() bool { return r.log.ticks-r.activeAt >= r.log.replica.Peers.IdleTicks }

// tick decides anew.
func (r *Rest) tick() {
	l := r.log
	leader, _ := l.core.Leader()
	unaccepted, _ := l.core.Unaccepted()
	changing := l.core.Joint() || len(l.core.Members().Learners) > 0 || l.replica.ReplacingState()
	switch {
	case leader == 0 || unaccepted > 0 || changing || l.writer.noSpace != nil:
		r.wake()
	case r.idle() && r.othersAgree(leader):
		r.agreed++
	case r.agreed > 0:
		r.wake()
	}
}

func (r *Rest) othersAgree(leader uint64) bool {
	silent := func(id uint64) bool {
		at, reported := r.idleAt[id]
		return id != r.log.replica.ID && (!reported || r.log.ticks-at > idleMarkTicks)
	}
	if r.log.core.Leads() {
		return !slices.ContainsFunc(r.log.core.Members().Voters, silent)
	}
	return !silent(leader)
}

// tell marks a heartbeat or its answer.
func (r *Rest) annotate(m *pb.Message) {
	if m.Type == pb.MsgHeartbeat && r.agreed > 0 || m.Type == pb.MsgHeartbeatResp && r.idle() {
		wire.MarkIdle(m)
	}
}

// hear takes a peer's message.
func (r *Rest) observe(m consensus.Message) {
	switch {
	case m.Raft == nil || m.Raft.Type != pb.MsgHeartbeat && m.Raft.Type != pb.MsgHeartbeatResp:
		r.wake()
	case wire.SaysIdle(m.Raft):
		r.idleAt[m.From] = r.log.ticks
	default:
		delete(r.idleAt, m.From)
		r.end()
	}
}
