package recordlog

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/sidecar/replication/members"
)

// A follower with a full disk keeps its reserve for applying what it has acknowledged:
//
//   - While a quorum has space without it, it is excluded and stores no new records.
//   - It never replays what it missed into the reserve. It would stall there, before it reached
//     the deletes that free space. It requests a state transfer instead, which skips deleted
//     content; package catchup starts that when the result fits, or when a quorum needs it.
//   - If it has missed nothing, and all disks are nearly full, it stores everything. The owner
//     then admits only deletes and the like.

// low reports whether this replica's disk is full.
func (r *Room) low() bool { return r.here < members.LowSpace }

// required reports whether the group cannot make progress without this replica.
func (r *Room) required() bool {
	return r.log.Owner.active() || r.isFresh(r.byLeader) && r.byLeader.Replica == r.log.replica.ID
}

// excluded reports whether this replica is full, and the group continues without it.
func (r *Room) excluded() bool {
	return r.low() && !r.required() && r.isFresh(r.byLeader) && r.byLeader.Bytes >= members.WorthDegrading
}

// hasBacklog reports whether this replica is full, and lacks records from while it was excluded.
func (r *Room) hasBacklog() bool { return r.low() && r.log.core.Status().Last < r.missedTo }

// refuses reports whether an append must be dropped for lack of space. The leader stops sending
// too, but only after the next report.
func (r *Room) refuses(m *pb.Message) bool {
	// A mounted replica cannot take a state transfer, and a witness that leads cannot provide one.
	if m.Type != pb.MsgApp || !r.low() || r.log.applier.HasReader() || r.log.replica.Wanted().IsWitness(m.From) {
		return false
	}
	if r.excluded() {
		r.missedTo = max(r.missedTo, m.Commit)
		return true
	}
	return r.hasBacklog()
}

// watchOwnSpace runs at every tick of a follower.
func (r *Room) watchOwnSpace() {
	if r.excluded() {
		r.missedTo = max(r.missedTo, r.log.core.Status().Target)
	}
	if r.hasBacklog() && !r.log.applier.HasReader() {
		r.log.Restore.Request()
	}
}

// SpaceStatus is how free space affects one replica.
type SpaceStatus struct {
	Low      bool // less than members.LowSpace is free
	Excluded bool // it stores no new records for that reason
	Required bool // the quorum or the owner depends on it
}

// Status returns how free space affects this replica.
func (r *Room) Status() SpaceStatus {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return SpaceStatus{Low: r.low(), Excluded: r.excluded() || r.hasBacklog(), Required: r.required()}
}
