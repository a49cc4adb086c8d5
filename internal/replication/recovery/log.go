package recovery

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// Entry is a record or an internal Raft entry that was read from the journal. Index is 0 for a
// record that has no log index.
type Entry struct {
	store.Entry
	LSN  journal.LSN // position of the payload frame
	Term uint64
	Raft *journal.Entry // set only for an internal Raft entry

	Sealed   []byte // the encrypted record, without its content
	Unopened int    // size of the record if only its kind and name were decoded, else 0
}

// Log returns the log after a checkpoint, given its commit index. acked holds the records that
// continue the committed sequence without a gap; a crashed owner had acknowledged them to the
// application. Errors wrap store.ErrCorrupt.
func (h *History) Log(from store.Checkpoint, commit record.Index, keys *seal.Keys) (
	log, acked []Entry, err error,
) {
	if log, err = h.entries(from.Index, func(p *payload) (Entry, error) { return p.open(keys) }); err != nil {
		return nil, nil, err
	}
	acceptance := from.Acceptance
	opened := map[record.Name]Entry{} // saves a second copy of records that are in both results
	for _, e := range log {
		if e.Record != nil && e.Index <= commit {
			acceptance.Step(e.Record.Kind, e.Record.Name)
		} else if e.Record != nil && len(e.Record.Ops) == 0 { // content may be loaded into an operation later
			opened[e.Record.Name] = e
		}
	}
	for _, p := range h.payloads {
		head, err := record.DecodeHeader(p.body)
		if err == nil && acceptance.Step(head.Kind, head.Name) {
			e, ok := opened[head.Name]
			if e.Index, e.Term = 0, 0; !ok {
				e, err = h.read(nameOf(head.Name), func(p *payload) (Entry, error) { return p.open(keys) })
			}
			acked = append(acked, e)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: payload at %d: %w", store.ErrCorrupt, p.lsn, err)
		}
	}
	return log, acked, nil
}

// UnopenedLog returns the log of a witness, which has no keys. The entries contain only the names
// and journal positions of the records.
func (h *History) UnopenedLog(from store.Checkpoint) ([]Entry, error) {
	return h.entries(from.Index, (*payload).unopened)
}

// Records calls visit for every payload frame, in order, with the record or the decoding error.
func (h *History) Records(keys *seal.Keys, visit func(journal.LSN, *record.Record, error)) {
	for _, p := range h.payloads {
		e, err := p.open(keys)
		visit(p.lsn, e.Record, err)
	}
}

// entries decodes the log after an index.
func (h *History) entries(after record.Index, decode func(*payload) (Entry, error)) ([]Entry, error) {
	var log []Entry
	for i := after + 1; i <= h.Last; i++ {
		b, ok := h.bindings[i]
		if !ok {
			return nil, fmt.Errorf("%w: the journal has no binding for log index %d, although the log continues to index %d",
				store.ErrCorrupt, i, h.Last)
		}
		e := Entry{LSN: b.lsn, Raft: b.entry}
		if b.entry == nil {
			var err error
			if e, err = h.read(b.name, decode); err != nil {
				return nil, fmt.Errorf("%w: index %d: %w", store.ErrCorrupt, i, err)
			}
		}
		e.Index, e.Term = i, b.term
		log = append(log, e)
	}
	return log, nil
}

// read decodes the latest payload with the given name.
func (h *History) read(n name, decode func(*payload) (Entry, error)) (Entry, error) {
	k, ok := h.byName[n]
	if !ok {
		return Entry{}, fmt.Errorf("the journal has no payload for record %d/%d", n.epoch, n.seq)
	}
	e, err := decode(&h.payloads[k])
	if err == nil && nameOf(e.Record.Name) != n {
		err = fmt.Errorf("the payload frame for record %d/%d contains record %v instead", n.epoch, n.seq, e.Record.Name)
	}
	return e, err
}

func nameOf(n record.Name) name { return name{n.Epoch, n.Seq} }

// open decrypts the record, and notes the arena slots of any placed content.
func (p *payload) open(keys *seal.Keys) (e Entry, err error) {
	var absent []int
	for _, pl := range p.placed {
		absent = append(absent, int(pl.Op))
		e.Placed = append(e.Placed, store.Placement{Op: int(pl.Op), Slot: pl.Slot})
	}
	if e.Record, err = record.DecodePlaced(p.body, keys.Sealer(), absent); err != nil {
		return e, err
	}
	e.LSN, e.Sealed = p.lsn, p.body
	for i := range e.Record.Ops {
		e.Sealed = e.Sealed[:len(e.Sealed)-len(e.Record.Ops[i].Data)]
	}
	return e, keys.LearnFrom(e.Record)
}

func (p *payload) unopened() (Entry, error) {
	head, err := record.DecodeHeader(p.body)
	r := &record.Record{Kind: head.Kind, Name: head.Name}
	return Entry{Record: r, LSN: p.lsn, Unopened: len(p.body)}, err
}

// StoreEntries converts entries to the type that the store applies.
func StoreEntries(log []Entry) []store.Entry {
	entries := make([]store.Entry, len(log))
	for i := range log {
		entries[i] = log[i].Entry
	}
	return entries
}
