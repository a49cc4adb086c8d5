package recordlog

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/wire"
	"github.com/remora-storage/remora/telemetry"
)

// spans tells of group commits. Each has a span for each replica whose answer came: from sending to answer,
// by the clock of this process. What the other one did in that time it says in its answer, so its clock does
// not matter, and its process need not send spans to anywhere.
type spans struct {
	trace     *telemetry.VolumeRecorder
	self      uint64
	newest    telemetry.SpanRef   // group commit
	syncBegan int64               // the last sync here
	flights   map[uint64][]flight // by peer
	parts     []telemetry.Part    // of the commit that is under way
	leader    uint64              // as trace knows it
	members   *pb.ConfState       // likewise
}

// flight is a message under way to a peer with entries up to an index.
type flight struct {
	index  uint64
	since  int64
	commit telemetry.SpanRef // that did not wait for it
}

// maxFlights bounds what is remembered for spans of a peer that does not answer.
const maxFlights = 256

// sent remembers when entries went to a peer.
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

// synced makes a span of a sync here. That of a replica that is alone would be all of its commit.
func (s *spans) synced(start, end int64, alone bool) {
	s.trace.Synced(start, end)
	if s.syncBegan = start; !alone && len(s.parts) < maxFlights {
		s.parts = append(s.parts, telemetry.Part{Start: start, End: end})
	}
}

// addSyncTimes tells the leader of that sync, in the answers that have waited for it since a time.
func addSyncTimes(responses []consensus.Message, since, start, end int64) {
	for _, m := range responses {
		if m.Raft.Type == pb.MsgAppResp && !m.Raft.Reject {
			wire.SetSyncTimes(m.Raft, start-since, end-start)
		}
	}
}

// answered makes a span of the time that a peer took. One that was not needed for the commit comes late, and
// is a child of that commit all the same; of the newest one, where the peer catches up.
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

// committed ends the commit that is under way.
func (s *spans) committed(items []Item, own accepted, alone bool) {
	if own.bytes > 0 {
		since, now := own.since, telemetry.Now()
		if alone { // it waits for nothing else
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

// markLate gives the newest commit, which ends at an index, the messages that it did not wait for.
func (s *spans) markLate(committed record.Index) {
	for _, flights := range s.flights {
		for i := len(flights) - 1; i >= 0 && flights[i].commit.IsZero(); i-- {
			if flights[i].index <= uint64(committed) {
				flights[i].commit = s.newest
			}
		}
	}
}

// watchGroup tells who leads and who votes, when that has changed.
func (s *spans) watchGroup(core *consensus.Core) {
	leader, _ := core.Leader()
	if members := core.Members(); leader != s.leader || members != s.members {
		s.leader, s.members = leader, members
		s.trace.SetGroup(s.self, leader, members.Voters)
	}
}
