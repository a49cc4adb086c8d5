package recordlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// writer appends records and Raft's writes to the journal.
type writer struct {
	log      *Log
	backlog  []consensus.Write // writes that are waiting for journal space
	noSpace  error             // non-nil while there is a backlog
	unsynced []unsyncedWrite   // writes that are in the journal but not yet synced
	batch    batch             // scratch buffer for write
	bodies   sync.Pool         // pool of *bodies for writePayload
}

type unsyncedWrite struct {
	write consensus.Write
	end   journal.LSN
	since int64 // time at which the write started
}

// write appends the backlog and then writes to the journal. It reports whether a write completed
// immediately, so that Raft may have more output.
func (w *writer) write(writes []consensus.Write) (again bool) {
	l := w.log
	if len(w.backlog) > 0 {
		writes, w.backlog = append(w.backlog, writes...), nil
	}
	for i := range writes {
		since, before := telemetry.Now(), l.cfg.Journal.End()
		err := w.batch.write(l, &writes[i])
		if disk.IsNoSpace(err) { // retried at the next tick
			w.backlog, w.noSpace = slices.Clone(writes[i:]), noSpace(err)
			l.Owner.wakeAll()
			return again
		}
		if err != nil {
			l.fail(fmt.Errorf("write the log: %w", err))
			return false
		}
		switch end := l.cfg.Journal.End(); {
		case end == before && len(w.unsynced) == 0: // nothing was written, and no earlier write is unsynced
			l.sender.send(l.core.Wrote(writes[i]))
			again = true
		case end != before || writes[i].Urgent:
			w.unsynced = append(w.unsynced, unsyncedWrite{writes[i], end, since})
		}
	}
	w.noSpace = nil
	return again
}

// noSpace wraps err in ENOSPC, which is the error that the application sees.
func noSpace(err error) error { return fmt.Errorf("%w: %w", syscall.ENOSPC, err) }

// sealAndWrite encrypts one of the owner's records and writes its payload frame. It does not need
// the log's lock.
func (w *writer) sealAndWrite(r *record.Record) (*Item, error) {
	size := r.EncodedSize()
	sealed, err := r.AppendMeta(make([]byte, 0, size-r.DataBytes()), w.log.replica.Keys.Sealer())
	if err != nil {
		return nil, fmt.Errorf("seal record %v: %w", r.Name, err)
	}
	it := &Item{Record: r, sealed: sealed, size: size}
	return it, w.writePayload(it)
}

// writePayload writes the payload frame of one record. It needs the log's lock only if the record
// is in the table.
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

// payloadFrame places the large new content of a record in the arena, and builds the record's
// payload frame in b.
func (w *writer) payloadFrame(it *Item, b *bodies) (piece journal.Piece, err error) {
	if it.lacksContent() { // the frame would be invalid without its content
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

// bodies is reusable memory for building frame bodies. Slices taken from it stay valid when it
// grows.
type bodies struct {
	heads []byte   // encoded frame headers
	parts [][]byte // slices of heads and of the records' data
}

// reset drops the references to record data, and keeps the memory for reuse.
func (b *bodies) reset() {
	clear(b.parts)
	b.heads, b.parts = b.heads[:0], b.parts[:0]
}
