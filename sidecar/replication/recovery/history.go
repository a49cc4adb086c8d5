// Package recovery reads what the journal of a disk directory has of each replica: its log, and the records
// that an owner left before they were committed.
//
// Its input is the journal's frames, in order. A replica that starts and `remora check` both use it, so they
// agree. It never decides what is committed, and never changes what a disk holds.
package recovery

import (
	"cmp"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/journal"
)

// Key names a replica in a journal.
type Key struct{ Group, Replica diskdir.ID }

// Histories sorts the frames of a journal by replica.
type Histories map[Key]*History

// History is what the journal has of one replica. The zero value has nothing.
type History struct {
	Last   record.Index      // of its log
	Hard   journal.HardState // the newest
	HardAt journal.LSN

	payloads []payload
	byName   map[name]int // newest payload of a name
	bindings map[record.Index]bound
}

// Of returns the history of a replica; an empty one if the journal has no frame of it.
func (hs Histories) Of(key Key) *History { return cmp.Or(hs[key], &History{}) }

// Start is where the first frame is that counts, or a position before it.
func (h *History) Start(before journal.LSN) journal.LSN {
	if len(h.payloads) > 0 {
		before = min(before, h.payloads[0].lsn)
	}
	if h.Hard != (journal.HardState{}) {
		before = min(before, h.HardAt)
	}
	return before
}

// bound is what an index is bound to: the record of that name, or an entry of Raft's own.
type bound struct {
	name
	term  uint64
	entry *journal.Entry
	lsn   journal.LSN // of the entry
}

// name is how payload and binding frames refer to each other.
type name struct {
	epoch record.Epoch
	seq   record.Seq
}

type payload struct {
	lsn    journal.LSN
	body   []byte
	placed []journal.Placement
}

// Visit takes the next frame.
func (hs Histories) Visit(f journal.Frame) error {
	key := Key{diskdir.ID(f.Group), diskdir.ID(f.Replica)}
	h := hs[key]
	if h == nil {
		h = &History{byName: map[name]int{}, bindings: map[record.Index]bound{}}
		hs[key] = h
	}
	switch f.Kind {
	case journal.KindPayload, journal.KindPlaced:
		p, _, err := journal.PayloadOf(f)
		if err != nil {
			return err
		}
		h.byName[name{record.Epoch(p.Epoch), record.Seq(p.Seq)}] = len(h.payloads)
		h.payloads = append(h.payloads, payload{f.LSN, append([]byte(nil), p.Record...), p.Placed})
	case journal.KindBinding:
		b, err := journal.DecodeBinding(f.Body)
		if err != nil {
			return err
		}
		h.bind(b)
	case journal.KindEntry:
		e, err := journal.DecodeEntry(f.Body)
		if err != nil {
			return err
		}
		e.Data = append([]byte(nil), e.Data...)
		h.void(record.Index(e.Index))
		h.Last = record.Index(e.Index)
		h.bindings[h.Last] = bound{entry: &e, term: e.Term, lsn: f.LSN}
	case journal.KindHardState:
		var err error
		h.Hard, err = journal.DecodeHardState(f.Body)
		h.HardAt = f.LSN
		return err
	}
	return nil
}

// bind notes a binding; it voids all earlier ones at or above its index.
func (h *History) bind(b journal.Binding) {
	h.void(record.Index(b.Index))
	for k := range b.Count {
		h.Last = record.Index(b.Index) + record.Index(k)
		n := name{record.Epoch(b.Epoch), record.Seq(b.Seq) + record.Seq(k)}
		h.bindings[h.Last] = bound{name: n, term: b.Term}
	}
}

// void takes back what indexes from i on are bound to. A binding of no records does only that: the state of a
// peer was installed.
func (h *History) void(i record.Index) {
	for k := i; k <= h.Last; k++ {
		delete(h.bindings, k)
	}
	if h.Last >= i {
		h.Last = i - 1
	}
}
