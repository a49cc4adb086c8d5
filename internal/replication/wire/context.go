package wire

import (
	"math"

	pb "go.etcd.io/raft/v3/raftpb"
)

// This file encodes the extra data that Remora piggybacks on Raft messages, in their Context or in
// otherwise unused fields.

// SetSyncTimes adds two durations, in nanoseconds, to an append response: how long the records
// waited for the journal sync to start, and how long the sync took.
func SetSyncTimes(response *pb.Message, waited, synced int64) {
	b := le.AppendUint32(make([]byte, 0, 8), nanoseconds(waited))
	response.Context = le.AppendUint32(b, nanoseconds(synced))
}

func nanoseconds(d int64) uint32 { return uint32(min(max(d, 0), math.MaxUint32)) }

// SyncTimes returns the durations that SetSyncTimes added. Both are 0 if the peer sent none.
func SyncTimes(response *pb.Message) (waited, synced int64) {
	if len(response.Context) != 8 {
		return 0, 0
	}
	return int64(le.Uint32(response.Context)), int64(le.Uint32(response.Context[4:]))
}

// Unlimited is the free space reported for a disk that cannot measure it.
const Unlimited = int64(1) << 62

// Room is the usable free space on the disk of a replica.
type Room struct {
	Bytes   int64
	Replica uint64
}

// AddRoom adds free space information to a heartbeat or a heartbeat response. A response omits the
// replica ID, because it always describes the sender's disk.
func AddRoom(m *pb.Message, r Room) {
	m.Context = le.AppendUint64(m.Context, uint64(r.Bytes))
	if m.Type == pb.MsgHeartbeat {
		m.Context = le.AppendUint64(m.Context, r.Replica)
	}
}

// CutRoom removes and returns the data that AddRoom added, because Raft gives the context its own
// meaning. found is false if the message has no such data.
func CutRoom(m *pb.Message) (r Room, found bool) {
	b := m.Context
	switch n := len(b); {
	case m.Type == pb.MsgHeartbeatResp && n == 8:
		r.Replica, m.Context = m.From, nil
	case m.Type == pb.MsgHeartbeat && n >= 16:
		r.Replica, m.Context, b = le.Uint64(b[n-8:]), b[:n-16], b[n-16:]
	default:
		return r, false
	}
	r.Bytes = int64(min(le.Uint64(b), uint64(Unlimited)))
	return r, true
}

// MarkIdle marks a heartbeat to show that the group is quiesced, or a heartbeat response to show
// that the follower is idle. Raft does not use RejectHint in either message, so older versions
// ignore the mark.
func MarkIdle(m *pb.Message) { m.RejectHint = 1 }

// SaysIdle reports whether a heartbeat or heartbeat response has the mark that MarkIdle sets.
func SaysIdle(m *pb.Message) bool { return m.RejectHint == 1 }

// SetApplied adds to a response to an append or a heartbeat the index that its sender has applied.
// Raft does not use that field in either, so an older version ignores it.
func SetApplied(response *pb.Message, index uint64) { response.Commit = index }

// CutApplied removes that index from a message and returns it; 0 if there is none.
func CutApplied(m *pb.Message) (index uint64) {
	if m.Type == pb.MsgAppResp || m.Type == pb.MsgHeartbeatResp {
		index, m.Commit = m.Commit, 0
	}
	return index
}
