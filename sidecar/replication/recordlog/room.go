package recordlog

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Room is what the disks of the voters may still take.
//
// A write that this disk has room for, and another voter's has not, would be acknowledged by fewer and fewer,
// and in the end by nobody: programs would wait for ever. So every replica says with its answers to
// heartbeats how much it may still take, the leader says with its heartbeats what the least is, and the owner
// admits only what every voter that is there has room for: the program gets ENOSPC.
type Room struct {
	log      *Log
	here     int64
	peers    map[uint64]told
	byLeader told // the least
	// asks is the leader that has said so: it is told what there is here. Others are of an older version,
	// whose library of Raft dies of an answer to a heartbeat with a context that it does not know.
	asks uint64
	// taken are the bytes that Take has admitted, and takenAt as many at the last ticks: a peer that said
	// what it has did not have the newest yet.
	taken   int64
	takenAt [roomTicks]int64
}

// told is what a replica has said, and at which tick.
type told struct {
	wire.Room
	tick int
}

// roomTicks is for how long what was admitted may be missing in what peers say: a look at the disk, a
// heartbeat, and the way to the peer's disk.
const roomTicks = 24

// SetHere says what this replica's disk may still take.
func (r *Room) SetHere(bytes int64) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.here = bytes
}

// Here returns it; false where that is not known.
func (r *Room) Here() (bytes int64, known bool) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.here, r.here != wire.Unlimited
}

// AtPeers is about how many bytes Take would take now.
func (r *Room) AtPeers() int64 {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.least().Bytes - r.recent()
}

// Take takes n bytes of the room of all voters, or says which one has not so much. Before it does that, it
// waits until the peers have said what is left after all that was admitted.
func (r *Room) Take(n int64) (least wire.Room, ok bool) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for first := l.ticks; ; l.changed.Wait() {
		if least = r.least(); n+r.recent() <= least.Bytes {
			r.taken += n
			return least, true
		}
		if l.ticks-first > roomTicks || l.Owner.err() != nil || l.replica.Closing() {
			return least, false
		}
		l.Rest.wake()
	}
}

func (r *Room) tick() { r.takenAt[r.log.ticks%roomTicks] = r.taken }

// recent is what was admitted lately.
func (r *Room) recent() int64 { return r.taken - r.takenAt[r.log.ticks%roomTicks] }

// least is the voter with the least room, of those that have said so lately.
func (r *Room) least() wire.Room {
	least := wire.Room{Bytes: wire.Unlimited}
	consider := func(t told) {
		if t.Replica != 0 && r.log.ticks-t.tick < roomTicks && t.Bytes < least.Bytes {
			least = t.Room
		}
	}
	if !r.log.core.Leads() {
		consider(r.byLeader)
		return least
	}
	conf := r.log.core.Members()
	for _, voters := range [...][]uint64{conf.Voters, conf.VotersOutgoing} {
		for _, id := range voters {
			consider(r.peers[id])
		}
	}
	return least
}

// tell adds to a heartbeat what the least is, and to an answer what there is here.
func (r *Room) tell(m *pb.Message) {
	room := wire.Room{Bytes: r.here, Replica: m.From}
	switch {
	case m.Type == pb.MsgHeartbeatResp && len(m.Context) == 0 && m.To == r.asks:
		wire.AddRoom(m, room)
	case m.Type == pb.MsgHeartbeat:
		if least := r.least(); least.Bytes <= room.Bytes {
			room = least
		}
		wire.AddRoom(m, room)
	}
}

// hear takes it off.
func (r *Room) hear(m *pb.Message) {
	switch room, said := wire.CutRoom(m); {
	case m.Type == pb.MsgHeartbeatResp && said:
		r.peers[m.From] = told{room, r.log.ticks}
	case m.Type == pb.MsgHeartbeat && said:
		r.asks, r.byLeader = m.From, told{room, r.log.ticks}
	case m.Type == pb.MsgHeartbeat:
		r.asks = 0
	}
}
