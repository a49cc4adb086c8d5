package recordlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/telemetry"
)

// writer puts records, and what the protocol wants durable, into the journal.
type writer struct {
	log      *Log
	backlog  []consensus.Write // not in the journal yet: it has no space
	noSpace  error             // says so
	unsynced []unsyncedWrite   // in the journal
	batch    batch             // scratch of write
	bodies   sync.Pool         // of *bodies, for writePayload
}

type unsyncedWrite struct {
	write consensus.Write
	end   journal.LSN
	since int64 // when it was to be written
}

// write puts writes into the journal, behind those that wait for space, and tells whether that gave the
// protocol something to do.
func (w *writer) write(writes []consensus.Write) (again bool) {
	l := w.log
	if len(w.backlog) > 0 {
		writes, w.backlog = append(w.backlog, writes...), nil
	}
	for i := range writes {
		since, before := telemetry.Now(), l.cfg.Journal.End()
		err := w.batch.write(l, &writes[i])
		if local.IsNoSpace(err) { // tried again at the next tick
			w.backlog, w.noSpace = slices.Clone(writes[i:]), noSpace(err)
			l.Owner.wakeAll()
			return again
		}
		if err != nil {
			l.fail(fmt.Errorf("write the log: %w", err))
			return false
		}
		switch end := l.cfg.Journal.End(); {
		case end == before && len(w.unsynced) == 0: // nothing was written, and nothing is under way
			l.sender.send(l.core.Wrote(writes[i]))
			again = true
		case end != before || writes[i].Urgent:
			w.unsynced = append(w.unsynced, unsyncedWrite{writes[i], end, since})
		}
	}
	w.noSpace = nil
	return again
}

// noSpace is what the application meets.
func noSpace(err error) error { return fmt.Errorf("%w: %w", syscall.ENOSPC, err) }

// sealAndWrite seals a record of the owner and writes its payload frame. It needs no lock.
func (w *writer) sealAndWrite(r *record.Record) (*Item, error) {
	size := r.EncodedSize()
	sealed, err := r.AppendMeta(make([]byte, 0, size-r.DataBytes()), w.log.replica.Keys.Sealer())
	if err != nil {
		return nil, fmt.Errorf("seal record %v: %w", r.Name, err)
	}
	it := &Item{Entry: store.Entry{Record: r}, sealed: sealed, size: size}
	return it, w.writePayload(it)
}

// writePayload writes the frame of one record. It needs the lock only if the table has the record.
func (w *writer) writePayload(it *Item) error {
	l := w.log
	b, _ := w.bodies.Get().(*bodies)
	if b == nil {
		b = &bodies{}
	}
	defer func() { b.reset(); w.bodies.Put(b) }()
	piece, err := w.payloadFrame(it, b)
	if err != nil {
		return err
	}
	end, err := l.cfg.Journal.Append(piece.Kind, l.replica.Group, l.replica.ID, piece.Parts...)
	if errors.Is(err, journal.ErrNoSpace) {
		return noSpace(err)
	}
	l.placer.framed(it, end)
	return err
}

// payloadFrame puts the large new content of a record into the arena, and makes its frame in b.
func (w *writer) payloadFrame(it *Item, b *bodies) (piece journal.Piece, err error) {
	if it.lacksContent() { // a frame without it would be none
		return piece, fmt.Errorf("record %v: %w", it.Record.Name, errNoContent)
	}
	r, n := it.Record, it.Record.Name
	p := journal.Payload{Epoch: uint64(n.Epoch), Incarnation: uint32(n.Incarnation), Seq: uint64(n.Seq)}
	if p.Placed, err = w.log.placer.place(it); err != nil {
		return piece, err
	}
	head, from := len(b.heads), len(b.parts)
	b.heads = p.AppendHeader(b.heads)
	b.parts = append(b.parts, slices.Clip(b.heads[head:]), it.sealed)
	for i := range r.Ops {
		if len(r.Ops[i].Data) > 0 && !it.isPlaced(i) {
			b.parts = append(b.parts, r.Ops[i].Data)
		}
	}
	return journal.Piece{Kind: p.Kind(), Parts: slices.Clip(b.parts[from:])}, nil
}

// bodies are what bodies of frames are made of. What was taken of it stays where it is when it grows.
type bodies struct {
	heads []byte   // the fixed parts
	parts [][]byte // point into heads, and to what records have
}

// reset lets go of what they were made of; the memory is used again for the next ones.
func (b *bodies) reset() {
	clear(b.parts)
	b.heads, b.parts = b.heads[:0], b.parts[:0]
}
