package recordlog

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// sender passes Raft messages to the transport, together with the records that they refer to.
type sender struct {
	log       *Log
	encoder   wire.Encoder
	windows   map[uint64]*window // flow control window of each follower
	unflushed []uint64           // peers with sent but unflushed messages; see Log.unlock
	// cannotSend is true if a peer needs a record that this replica cannot provide while its own
	// state is being replaced.
	cannotSend bool
}

func (s *sender) send(messages []consensus.Message) {
	for _, m := range messages {
		switch {
		case m.Raft != nil:
			s.sendRaft(m.To, m.Raft)
		case m.Propose != nil:
			s.sendPropose(m.To, m.Propose.Entries)
		case m.Ack != nil:
			s.sendFrame(m.To, wire.FrameAck, wire.EncodeAck(*m.Ack))
		case m.LinkCheck != nil:
			s.sendFrame(m.To, wire.FrameLinkCheck, wire.EncodeLinkCheck(*m.LinkCheck))
		case m.Probe != nil:
			s.sendFrame(m.To, wire.FrameProbe, wire.EncodeProbe(*m.Probe))
		}
	}
}

// sendRaft sends one Raft message, unless it must be withheld from a follower with a full disk.
func (s *sender) sendRaft(to uint64, m *pb.Message) {
	if s.log.Room.withholds(m) {
		delete(s.windows, to)
		return
	}
	s.log.Room.annotate(m)
	s.log.Throttle.annotate(m)
	s.log.Rest.annotate(m)
	if m.Type == pb.MsgApp {
		s.sendAppend(m)
	} else {
		s.sendFrames(m, &window{})
	}
}

// sendFrames sends a message, in several frames if its records are large, until the window is full.
// It returns false if a record is missing.
func (s *sender) sendFrames(m *pb.Message, w *window) bool {
	defer s.encoder.Reset()
	w.sent = m.Index
	for m != nil && (len(m.Entries) == 0 || s.hasCapacity(m.To, w)) {
		first, rest, err := s.encoder.Raft(m, s)
		if err != nil {
			s.handleMissing(err)
			return false
		}
		if n := len(first.Entries); n > 0 {
			frame := sentFrame{last: first.Entries[n-1].Index}
			for _, part := range s.encoder.Parts() {
				frame.bytes += int64(len(part))
			}
			w.sent, w.frames, w.bytes = frame.last, append(w.frames, frame), w.bytes+frame.bytes
		}
		s.log.spans.sent(m.To, first)
		s.sendEncoded(m.To, wire.FrameRaft)
		m = rest
	}
	return true
}

// handleMissing compacts the log past a record that cannot be sent, so that Raft falls back to a
// state transfer. A witness has no state to transfer, so it stops instead.
func (s *sender) handleMissing(err error) {
	l := s.log
	missing, ok := errors.AsType[*wire.MissingError](err)
	if !ok || l.replica.IsWitness() {
		l.fail(err)
		return
	}
	l.replica.Logger.Warn("a peer needs a record that is no longer available; falling back to a state transfer",
		"err", err)
	s.cannotSend = l.replica.ReplacingState()
	l.forget(min(record.Index(missing.Index), l.replica.Applied()))
}

func (s *sender) sendPropose(to uint64, entries []consensus.Entry) {
	defer s.encoder.Reset()
	for len(entries) > 0 {
		var err error
		if entries, err = s.encoder.Propose(entries, s); err != nil {
			s.log.replica.Logger.Error("cannot forward a record to the leader: its payload is missing", "err", err)
			return
		}
		s.sendEncoded(to, wire.FramePropose)
	}
}

func (s *sender) sendReport(to uint64, r members.Report) {
	s.sendFrame(to, wire.FrameReport, wire.EncodeReport(r))
}

func (s *sender) sendFrame(to uint64, kind uint8, body []byte) {
	s.sendParts(to, kind, local.Shared{}, body)
}

// sendEncoded sends the encoder's frame.
func (s *sender) sendEncoded(to uint64, kind uint8) {
	s.sendParts(to, kind, local.Shared{Sums: s.encoder.Sums(), Buffers: s.encoder.Buffers()}, s.encoder.Parts()...)
}

func (s *sender) sendParts(to uint64, kind uint8, shared local.Shared, parts ...[]byte) {
	if peers := &s.log.replica.Peers; peers.SendShared != nil {
		peers.SendShared(to, kind, shared, parts...)
	} else {
		peers.Send(to, kind, parts...)
	}
	if !slices.Contains(s.unflushed, to) {
		s.unflushed = append(s.unflushed, to)
	}
}

// Payload implements wire.Source. The caller holds the log's lock.
func (s *sender) Payload(n record.Name) (p wire.Payload, err error) {
	it := s.log.table.records[n]
	if it == nil {
		return p, fmt.Errorf("the payload of record %v is missing", n)
	}
	p = wire.Payload{Record: it.Record, Sealed: it.sealed}
	switch {
	case it.lacksContent():
		err = errNoContent
	case it.sealed == nil:
		p.Sealed, err = s.readUnopened(it)
	}
	if err != nil {
		return p, fmt.Errorf("record %v: %w", n, err)
	}
	return p, nil
}

// readUnopened reads an encrypted record of a witness back from the journal.
func (s *sender) readUnopened(it *Item) ([]byte, error) {
	f, err := s.log.cfg.Journal.Read(it.lsn)
	if err != nil {
		return nil, err
	}
	p, _, err := journal.PayloadOf(f)
	if n := it.Record.Name; err == nil && (record.Epoch(p.Epoch) != n.Epoch || record.Seq(p.Seq) != n.Seq) {
		err = fmt.Errorf("%w: the journal frame at %d contains the wrong record, %d/%d",
			store.ErrCorrupt, it.lsn, p.Epoch, p.Seq)
	}
	return p.Record, err
}
