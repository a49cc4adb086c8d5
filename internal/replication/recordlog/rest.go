package recordlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Rest quiesces an idle group by slowing its clock. Waking the process for every tick costs more
// than the work that the ticks do.
//
//  1. A replica is idle when it has exchanged only heartbeats and reports for
//     PeersConfig.IdleTicks. An idle follower marks its heartbeat responses.
//  2. An idle leader quiesces when all voters have recently reported that they are idle, and then
//     marks its heartbeats. It therefore never quiesces while a voter is unavailable, or runs an
//     older version that would mistake the slow heartbeats for a failure.
//  3. An idle follower stays quiesced as long as it receives marked heartbeats.
//  4. A replica that becomes active notifies the others: the leader with its next heartbeat, and a
//     follower immediately.
//
// No write waits for a tick, and no guarantee depends on clocks. Quiescing only delays the election
// after the leader of an idle group fails.
type Rest struct {
	log      *Log
	activeAt int            // tick of the last activity
	idleAt   map[uint64]int // tick of each peer's last message with the idle mark
	agreed   int            // number of ticks for which all members have been idle
	woken    chan struct{}
}

// idleMarkTicks is how long a peer's idle mark stays valid: two heartbeat intervals.
const idleMarkTicks = 2 * consensus.HeartbeatTicks

// Resting reports whether the group is quiesced. The clock may then run slower until Woken is
// signaled.
func (r *Rest) Resting() bool {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.resting()
}

// resting implements Resting. A leader first sends two marked heartbeats at the normal interval.
func (r *Rest) resting() bool { return r.agreed > idleMarkTicks || r.agreed > 0 && !r.log.core.Leads() }

// Woken returns a channel that is signaled when quiescence ends.
func (r *Rest) Woken() <-chan struct{} { return r.woken }

// Wake ends quiescence and restarts the idle timer.
func (r *Rest) Wake() {
	r.log.mu.Lock()
	defer r.log.unlock()
	r.wake()
}

func (r *Rest) wake() {
	r.activeAt = r.log.ticks
	r.end()
}

// end restores the normal clock rate. An active follower also notifies the leader, because it would
// otherwise mistake the quiesced leader's slow heartbeats for a failure.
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

// tick reevaluates whether the group may quiesce.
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

// annotate adds the idle mark to an outgoing heartbeat or heartbeat response, if it applies.
func (r *Rest) annotate(m *pb.Message) {
	if m.Type == pb.MsgHeartbeat && r.agreed > 0 || m.Type == pb.MsgHeartbeatResp && r.idle() {
		wire.MarkIdle(m)
	}
}

// observe updates the idle state from an incoming message.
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
