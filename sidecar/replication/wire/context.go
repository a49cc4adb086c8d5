package wire

import (
	"math"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Some of Raft's messages carry something of ours in their context.

// SetSyncTimes adds to the answer to an append how long its records waited for the sync of the journal, and
// how long that took, in nanoseconds.
func SetSyncTimes(response *pb.Message, waited, synced int64) {
	b := le.AppendUint32(make([]byte, 0, 8), nanoseconds(waited))
	response.Context = le.AppendUint32(b, nanoseconds(synced))
}

func nanoseconds(d int64) uint32 { return uint32(min(max(d, 0), math.MaxUint32)) }

// SyncTimes reads them; both are 0 where the peer says nothing.
func SyncTimes(response *pb.Message) (waited, synced int64) {
	if len(response.Context) != 8 {
		return 0, 0
	}
	return int64(le.Uint32(response.Context)), int64(le.Uint32(response.Context[4:]))
}

// Unlimited is the room of a disk that cannot tell.
const Unlimited = int64(1) << 62

// Room is how many bytes the disk of a replica may still take.
type Room struct {
	Bytes   int64
	Replica uint64
}

// AddRoom adds it to a heartbeat, or to the answer to one, where it is the sender's.
func AddRoom(m *pb.Message, r Room) {
	m.Context = le.AppendUint64(m.Context, uint64(r.Bytes))
	if m.Type == pb.MsgHeartbeat {
		m.Context = le.AppendUint64(m.Context, r.Replica)
	}
}

// CutRoom takes it off again: Raft has a meaning of its own for the context. False if there is none.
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

// MarkIdle has a heartbeat say that its group rests, or the answer to one that it may. Raft has no use for
// that field in either, so an older version does not see it.
func MarkIdle(m *pb.Message) { m.RejectHint = 1 }

// SaysIdle tells whether a heartbeat or its answer has that mark.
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
