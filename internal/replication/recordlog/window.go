package recordlog

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// window limits the bytes that a leader has sent to one follower without an acknowledgment. Raft
// limits only the number of messages, because it sees record names and not payloads. Without the
// window, the backlog of a slow follower overflows the transport's queue, and after every lost
// frame Raft sends the whole backlog again.
//
// Entries that do not fit are sent from the log when acknowledgments arrive. Any part of a leader's
// log may be sent at any time, so to Raft this looks like network latency.
type window struct {
	term   uint64
	sent   uint64 // the last index that was sent
	wanted uint64 // the last index that Raft wants sent
	frames []sentFrame
	bytes  int64
}

type sentFrame struct {
	last  uint64
	bytes int64
}

// windowEntries is the maximum number of entries that are read from the log for one message.
const windowEntries = 512

// windowBytes returns the size of a window, which is smaller than the transport's queue, and never empty.
func (s *sender) windowBytes() int64 {
	return max(min(s.log.replica.Peers.LogBytes*3/4, s.log.memoryLimit()/2), 1<<10)
}

// hasCapacity reports whether more entries may be sent to a follower. Besides the window, it
// considers the records that the follower has acknowledged but not applied. A follower drops what
// exceeds its table, so one that applies slowly would receive the same entries many times.
func (s *sender) hasCapacity(peer uint64, w *window) bool {
	return w.bytes < s.windowBytes() && s.log.Throttle.unapplied(peer, w.sent) < s.log.table.limit*7/8
}

func (s *sender) windowOf(peer, term uint64) *window {
	w := s.windows[peer]
	if w == nil || w.term != term {
		w = &window{term: term}
		s.windows[peer] = w
	}
	return w
}

// sendAppend sends as much of a Raft append as the follower's window allows.
func (s *sender) sendAppend(m *pb.Message) {
	w, last := s.windowOf(m.To, m.Term), m.Index+uint64(len(m.Entries))
	if w.sent >= w.wanted && (m.Index == w.sent || w.bytes < s.windowBytes()/4) {
		if m.Index != w.sent { // Raft has restarted replication at another index
			w.frames, w.bytes = w.frames[:0], 0
		}
		if w.wanted = last; !s.sendFrames(m, w) {
			*w = window{term: w.term}
		}
		return
	}
	// The window is busy, so entries that were already sent are resent only if the follower rejects
	// an append. An empty append triggers that rejection if frames were lost.
	probe := last <= w.wanted
	w.wanted = max(w.wanted, last)
	if !s.drain(m.To, w) && probe {
		s.sendFromLog(m.To, w, 0)
	}
}

// drain sends pending entries while the window has space, and reports whether it sent any.
func (s *sender) drain(peer uint64, w *window) (sent bool) {
	for w.sent < w.wanted && s.hasCapacity(peer, w) {
		if !s.sendFromLog(peer, w, min(w.wanted-w.sent, windowEntries)) {
			break
		}
		sent = true
	}
	return sent
}

// sendFromLog sends up to n entries after the last one that was sent. If those entries are
// unavailable, it resets the window and leaves recovery to Raft.
func (s *sender) sendFromLog(peer uint64, w *window, n uint64) (ok bool) {
	m, ok := s.log.core.AppendAfter(peer, w.sent, n, w.term)
	if ok = ok && !s.log.Room.withholds(m) && s.sendFrames(m, w); !ok {
		*w = window{term: w.term}
	}
	return ok
}

// acknowledged processes a follower's response to an append.
func (s *sender) acknowledged(m *pb.Message) {
	w := s.windows[m.From]
	if m.Type != pb.MsgAppResp || w == nil || w.term != m.Term {
		return
	}
	if m.Reject {
		delete(s.windows, m.From)
		return
	}
	n := 0
	for ; n < len(w.frames) && w.frames[n].last <= m.Index; n++ {
		w.bytes -= w.frames[n].bytes
	}
	w.frames = slices.Delete(w.frames, 0, n)
	if m.Index > w.sent { // the follower got these entries from the retained log
		w.sent, w.wanted = m.Index, max(w.wanted, m.Index)
	}
	s.drain(m.From, w)
}
