package recordlog

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// batch collects the journal frames of one Raft write, so that small frames are appended together.
// Its memory is reused for the next write.
type batch struct {
	log    *Log
	pieces []journal.Piece
	bytes  int
	bodies bodies          // backing memory of pieces
	run    journal.Binding // run of consecutive bindings that is not yet in pieces
	fresh  []numbered      // records whose payloads are in pieces
}

// numbered is a record that is being assigned a log index.
type numbered struct {
	it    *Item
	index uint64
	piece int // position of the record's payload in batch.pieces
}

// write appends the frames of a Raft write to the journal. It is safe to retry after an error,
// because duplicate frames are harmless.
func (b *batch) write(l *Log, w *consensus.Write) error {
	b.log, b.run = l, journal.Binding{}
	defer b.bodies.reset()
	defer b.reset() // discard the pieces that an error leaves unwritten
	if w.Restored {
		b.add(journal.KindBinding, voidAfter(w.Start).AppendTo)
	}
	for i := range w.Entries {
		if err := b.entry(&w.Entries[i]); err != nil {
			return err
		}
	}
	b.bind()
	if w.Hard != nil {
		b.add(journal.KindHardState, journal.HardState(l.core.Hard()).AppendTo)
	}
	return b.flush()
}

// voidAfter returns a binding of zero records, which discards the log after an index.
func voidAfter(index uint64) journal.Binding { return journal.Binding{Index: index + 1, Term: 1} }

func (b *batch) entry(e *pb.Entry) error {
	if e.Type != pb.EntryNormal || len(e.Data) == 0 {
		b.bind()
		if err := b.flush(); err != nil {
			return err
		}
		b.log.table.frames[record.Index(e.Index)] = b.log.cfg.Journal.End()
		own := journal.Entry{Index: e.Index, Term: e.Term, Type: uint32(e.Type), Data: e.Data}
		b.add(journal.KindEntry, own.AppendTo)
		return nil
	}
	_, n, err := consensus.DecodeName(e.Data)
	if err != nil {
		return err
	}
	if err := b.record(n, e.Index); err != nil {
		return err
	}
	r := &b.run
	if r.Count > 0 && r.Term == e.Term && r.Epoch == uint64(n.Epoch) &&
		r.Seq+uint64(r.Count) == uint64(n.Seq) && r.Index+uint64(r.Count) == e.Index {
		r.Count++
		return nil
	}
	b.bind()
	b.run = journal.Binding{Index: e.Index, Term: e.Term,
		Epoch: uint64(n.Epoch), Seq: uint64(n.Seq), Count: 1}
	return nil
}

// record assigns an index to a record, and adds its payload to the batch unless the journal already
// has it.
func (b *batch) record(n record.Name, index uint64) error {
	it := b.log.table.records[n]
	if it == nil {
		return fmt.Errorf("record %v has a log index, but its payload is missing", n)
	}
	if it.lsn != 0 && !it.applied {
		b.number(it, index)
		return nil
	}
	piece, err := b.log.writer.payloadFrame(it, &b.bodies)
	if err != nil {
		return err
	}
	large := len(it.Placed) > 0 && b.log.IsLarge(it.Record.DataBytes())
	if large || b.bytes+piece.Bytes() > journal.BatchBytes {
		if err := b.flush(); err != nil {
			return err
		}
	}
	b.fresh = append(b.fresh, numbered{it, index, len(b.pieces)})
	b.pieces, b.bytes = append(b.pieces, piece), b.bytes+piece.Bytes()
	if large { // flush this frame alone, because the placer needs its end position
		return b.flush()
	}
	return nil
}

// bind adds the pending run of consecutive bindings to the batch as one frame.
func (b *batch) bind() {
	if b.run.Count > 0 {
		b.add(journal.KindBinding, b.run.AppendTo)
		b.run = journal.Binding{}
	}
}

// number records the index of a record whose payload is in the journal.
func (b *batch) number(it *Item, index uint64) {
	it.Index = record.Index(index)
	b.log.table.frames[it.Index] = it.lsn
	b.log.placer.numbered(it)
}

func (b *batch) add(kind journal.Kind, appendBody func([]byte) []byte) {
	in, from := &b.bodies, len(b.bodies.heads)
	in.heads = appendBody(in.heads)
	in.parts = append(in.parts, slices.Clip(in.heads[from:]))
	piece := journal.Piece{Kind: kind, Parts: slices.Clip(in.parts[len(in.parts)-1:])}
	b.pieces, b.bytes = append(b.pieces, piece), b.bytes+piece.Bytes()
}

// flush appends the collected frames to the journal.
func (b *batch) flush() error {
	if len(b.pieces) == 0 {
		return nil
	}
	l := b.log
	end, err := l.cfg.Journal.AppendAll(l.replica.Group, l.replica.ID, b.pieces)
	if err != nil {
		return err
	}
	for _, n := range b.fresh {
		n.it.lsn, n.it.applied = b.pieces[n.piece].At, false
		l.table.leaveToJournal(n.it)
		l.placer.framed(n.it, end)
		b.number(n.it, n.index)
	}
	b.reset()
	return nil
}

func (b *batch) reset() {
	clear(b.pieces)
	clear(b.fresh)
	b.pieces, b.fresh, b.bytes = b.pieces[:0], b.fresh[:0], 0
}
