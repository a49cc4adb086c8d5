package recordlog

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/members"
)

// A follower with a full disk keeps its reserve for applying the records that it has acknowledged:
//
//   - While a quorum has space without the follower, the follower is excluded and stores no new
//     records.
//   - The follower never replays missed records into the reserve, where it would stall before
//     reaching the deletes that free space. It requests a state transfer instead, which skips
//     deleted content. Package catchup starts the transfer when the result fits, or when a quorum
//     needs the follower.
//   - If the follower has missed nothing and all disks are nearly full, it stores everything. The
//     owner then admits only deletes and similar operations.

// low reports whether this replica's disk is full.
func (r *Room) low() bool { return r.here < members.LowSpace }

// required reports whether the group cannot make progress without this replica.
func (r *Room) required() bool {
	return r.log.Owner.active() || r.isFresh(r.byLeader) && r.byLeader.Replica == r.log.replica.ID
}

// excluded reports whether this replica's disk is full and the group continues without the replica.
func (r *Room) excluded() bool {
	return r.low() && !r.required() && r.isFresh(r.byLeader) && r.byLeader.Bytes >= members.WorthDegrading
}

// hasBacklog reports whether this replica's disk is full and the replica missed records while it
// was excluded.
func (r *Room) hasBacklog() bool { return r.low() && r.log.core.Status().Last < r.missedTo }

// refuses reports whether an incoming append must be dropped because the disk is full. The leader
// also stops sending, but only after the next free space report.
func (r *Room) refuses(m *pb.Message) bool {
	// A mounted replica cannot receive a state transfer, and a witness that leads cannot provide
	// one.
	if m.Type != pb.MsgApp || !r.low() || r.log.applier.HasReader() || r.log.replica.Wanted().IsWitness(m.From) {
		return false
	}
	if r.excluded() {
		r.missedTo = max(r.missedTo, m.Commit)
		return true
	}
	return r.hasBacklog()
}

// watchOwnSpace requests a state transfer if this follower has missed records because its disk is
// full. It runs at every tick.
func (r *Room) watchOwnSpace() {
	if r.excluded() {
		r.missedTo = max(r.missedTo, r.log.core.Status().Target)
	}
	if r.hasBacklog() && !r.log.applier.HasReader() {
		r.log.Restore.Request()
	}
}

// SpaceStatus describes how free space affects one replica.
type SpaceStatus struct {
	Low      bool // less than members.LowSpace is free
	Excluded bool // the replica stores no new records because its disk is full
	Required bool // the quorum or the owner depends on the replica
}

// Status returns how free space affects this replica.
func (r *Room) Status() SpaceStatus {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return SpaceStatus{Low: r.low(), Excluded: r.excluded() || r.hasBacklog(), Required: r.required()}
}
