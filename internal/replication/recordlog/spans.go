package recordlog

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// spans records the trace spans of group commits. Each commit has a child span per responding
// replica, which runs from send to response on this process's clock. The peer reports its own
// timings in its response, so clock skew does not matter and the peer need not export spans.
type spans struct {
	trace     *telemetry.VolumeRecorder
	self      uint64
	newest    telemetry.SpanRef   // span of the latest group commit
	syncBegan int64               // start time of the last local sync
	flights   map[uint64][]flight // unacknowledged appends of each peer
	parts     []telemetry.Part    // child spans of the commit in progress
	leader    uint64              // the leader last reported to trace
	members   *pb.ConfState       // the membership last reported to trace
}

// flight is an unacknowledged append to a peer, with entries up to index.
type flight struct {
	index  uint64
	since  int64
	commit telemetry.SpanRef // the commit that completed without waiting for this append
}

// maxFlights limits the appends that are tracked for an unresponsive peer.
const maxFlights = 256

// sent records the time at which an append was sent to a peer.
func (s *spans) sent(to uint64, m *pb.Message) {
	n := len(m.Entries)
	if s.trace == nil || n == 0 || m.Type != pb.MsgApp {
		return
	}
	if len(s.flights[to]) == maxFlights {
		s.flights[to] = slices.Delete(s.flights[to], 0, 1)
	}
	s.flights[to] = append(s.flights[to], flight{index: m.Entries[n-1].Index, since: telemetry.Now()})
}

// synced records a span for a local sync. A replica that is alone gets no separate span, because
// the sync is its whole commit.
func (s *spans) synced(start, end int64, alone bool) {
	s.trace.Synced(start, end)
	if s.syncBegan = start; !alone && len(s.parts) < maxFlights {
		s.parts = append(s.parts, telemetry.Part{Start: start, End: end})
	}
}

// addSyncTimes adds the timing of a sync to the append responses that have been waiting for it from
// the time since. A sync can cover a write that arrived after its start. Only the time after the
// arrival counts, because the leader ignores timings that exceed the round trip.
func addSyncTimes(responses []consensus.Message, since, start, end int64) {
	start = max(start, since)
	for _, m := range responses {
		if m.Raft.Type == pb.MsgAppResp && !m.Raft.Reject {
			wire.SetSyncTimes(m.Raft, start-since, end-start)
		}
	}
}

// responded records a span for a peer's round trip. A response that arrives after its entries were
// committed still becomes a child of that commit, or of the latest commit if the peer is catching
// up.
func (s *spans) responded(m *pb.Message, committed record.Index) {
	if m.Type != pb.MsgAppResp || m.Reject {
		return
	}
	flights, n := s.flights[m.From], 0
	for n < len(flights) && flights[n].index <= m.Index {
		n++
	}
	if n == 0 {
		return
	}
	last := flights[n-1]
	s.flights[m.From] = slices.Delete(flights, 0, n)
	part := telemetry.Part{Peer: m.From, Start: last.since, End: telemetry.Now()}
	part.Waited, part.Synced = wire.SyncTimes(m)
	if last.index <= uint64(committed) {
		s.trace.Part(cmp.Or(last.commit, s.newest), part)
		return
	}
	s.parts = append(s.parts, part)
}

// committed ends the span of the commit in progress.
func (s *spans) committed(items []Item, own accepted, alone bool) {
	if own.bytes > 0 {
		since, now := own.since, telemetry.Now()
		if alone { // without peers, the commit consists only of the sync
			since = s.syncBegan
		}
		s.newest = s.trace.Commit(since, now, len(items), own.bytes, uint64(own.first), uint64(own.last), nil)
		for i := range items {
			if it := &items[i]; it.own {
				n := it.Record.Name
				s.trace.Accepted(it.span, it.since, now, uint64(n.Epoch), uint64(n.Seq), s.newest)
			}
		}
	}
	for _, part := range s.parts {
		s.trace.Part(s.newest, part)
	}
	s.parts = s.parts[:0]
	s.markLate(items[len(items)-1].Index)
}

// markLate attributes the unacknowledged appends up to the committed index to the latest commit.
func (s *spans) markLate(committed record.Index) {
	for _, flights := range s.flights {
		for i := len(flights) - 1; i >= 0 && flights[i].commit.IsZero(); i-- {
			if flights[i].index <= uint64(committed) {
				flights[i].commit = s.newest
			}
		}
	}
}

// watchGroup reports the leader and the voters to the trace recorder whenever they change.
func (s *spans) watchGroup(core *consensus.Core) {
	leader, _ := core.Leader()
	if members := core.Members(); leader != s.leader || members != s.members {
		s.leader, s.members = leader, members
		s.trace.SetGroup(s.self, leader, members.Voters)
	}
}
