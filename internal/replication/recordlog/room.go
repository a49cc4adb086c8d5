package recordlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/wire"
)

// Room tracks the free space of the group's disks. A write that no quorum can store would never
// be acknowledged, so the owner must refuse it with ENOSPC beforehand.
//
//  1. Every follower reports its free space in its heartbeat responses.
//  2. The leader picks the quorum that can store the most. The least free space in that quorum is
//     the limit, which its heartbeats carry (spaceplan.go).
//  3. The owner admits writes up to the limit (Take).
//  4. A full replica outside that quorum receives no records, as if it were down. It catches up
//     when it has space again, or when a quorum needs it (fullreplica.go).
type Room struct {
	log  *Log
	here int64 // free space of this replica's disk

	plan spacePlan // used while this replica leads

	byLeader spaceReport // the limit, and the replica that the leader names with it
	// reportTo is the leader whose heartbeats carry a limit. Only that leader gets free space
	// reports, because the Raft library of older versions panics on a response with an unknown
	// context.
	reportTo uint64
	// missedTo is the index up to which the group committed while this replica was excluded.
	missedTo uint64

	// taken counts the bytes that Take has admitted, and takenAt is its value at recent ticks.
	// Reports do not reflect the newest writes yet.
	taken   int64
	takenAt [reportLagTicks]int64
}

// spaceReport is a value that a peer sent, and the tick at which it arrived.
type spaceReport struct {
	wire.Room
	tick int
}

// reportLagTicks is how long an admitted write may take to show in free space reports: a
// replication round, a sample of the disk, and a heartbeat. A report expires after the same time.
const reportLagTicks = 24

// SetHere sets the free space of this replica's disk.
func (r *Room) SetHere(bytes int64) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.here = bytes
}

// Here returns the free space of this replica's disk; known is false if the disk cannot report it.
func (r *Room) Here() (bytes int64, known bool) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.here, r.here != wire.Unlimited
}

// AtPeers returns approximately how many bytes Take would admit now.
func (r *Room) AtPeers() int64 {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.limit().Bytes - r.recent()
}

// AtFullestPeer is like AtPeers, but for the fullest voter, whether or not the quorum includes it.
// A follower knows only the quorum's limit, and returns that.
func (r *Room) AtFullestPeer() int64 {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	least := r.limit().Bytes
	if r.log.core.Leads() {
		least = min(least, r.plan.fullest)
	}
	return least - r.recent()
}

// Take admits a write of n bytes, or returns the replica that has too little space. Before it
// rejects a write, it waits until the reports reflect all admitted writes.
func (r *Room) Take(n int64) (limit wire.Room, ok bool) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for first := l.ticks; ; l.changed.Wait() {
		if limit = r.limit(); n+r.recent() <= limit.Bytes {
			r.taken += n
			return limit, true
		}
		if l.ticks-first > reportLagTicks || l.Owner.err() != nil || l.replica.Closing() {
			return limit, false
		}
		l.Rest.wake()
	}
}

func (r *Room) tick() {
	r.takenAt[r.log.ticks%reportLagTicks] = r.taken
	if r.log.core.Leads() {
		r.replan()
		r.handOverIfFull()
		return
	}
	r.plan.reset(r.log.ticks)
	r.watchOwnSpace()
}

// recent returns the bytes that were admitted during the last reportLagTicks.
func (r *Room) recent() int64 { return r.taken - r.takenAt[r.log.ticks%reportLagTicks] }

func (r *Room) isFresh(report spaceReport) bool {
	return report.Replica != 0 && r.log.ticks-report.tick < reportLagTicks
}

// limit returns the free space of the quorum, and the replica that determines it.
func (r *Room) limit() wire.Room {
	switch {
	case r.log.core.Leads():
		return r.plan.limit
	case r.isFresh(r.byLeader):
		return r.byLeader.Room
	}
	return wire.Room{Bytes: wire.Unlimited}
}

// annotate adds the limit to a heartbeat, and this replica's free space to a heartbeat response.
func (r *Room) annotate(m *pb.Message) {
	switch {
	case m.Type == pb.MsgHeartbeatResp && len(m.Context) == 0 && m.To == r.reportTo:
		wire.AddRoom(m, wire.Room{Bytes: r.here, Replica: m.From})
	case m.Type == pb.MsgHeartbeat:
		limit := r.plan.limit
		// Naming the recipient signals that the quorum depends on it. The owner's replica is never
		// excluded, so it gets the name of the limiting replica, which it logs when it returns
		// ENOSPC.
		if slices.Contains(r.plan.quorum, m.To) && m.To != r.log.core.Proposer() {
			limit.Replica = m.To
		} else if limit.Replica == 0 {
			limit.Replica = m.From
		}
		wire.AddRoom(m, limit)
	}
}

// observe removes the data that annotate added from a received message, and records that data.
func (r *Room) observe(m *pb.Message) {
	switch room, found := wire.CutRoom(m); {
	case m.Type == pb.MsgHeartbeatResp && found:
		r.plan.reports[m.From] = spaceReport{room, r.log.ticks}
		if r.log.core.Leads() {
			r.replan()
		}
	case m.Type == pb.MsgHeartbeat && found:
		r.reportTo, r.byLeader = m.From, spaceReport{room, r.log.ticks}
	case m.Type == pb.MsgHeartbeat:
		r.reportTo = 0
	}
}
