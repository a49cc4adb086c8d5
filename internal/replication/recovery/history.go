// Package recovery reconstructs the history of each replica from the journal of a disk directory:
// its Raft log, and the uncommitted records that an owner left behind.
//
// A payload frame holds a record, and a binding frame assigns log indexes to records. Placed
// content was written directly to the replica's arena, and its payload frame only refers to it.
//
// The input is the journal's frames, in order. Both replica startup and `remora check` use this
// package, so they interpret the journal identically. It never decides what is committed, and never
// changes the contents of a disk.
package recovery

import (
	"cmp"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// Key identifies a replica in a journal.
type Key struct{ Group, Replica diskdir.ID }

// Histories holds the frames of a journal, grouped by replica.
type Histories map[Key]*History

// History is one replica's part of the journal. The zero value is an empty history.
type History struct {
	Last   record.Index      // last index of the replica's log
	Hard   journal.HardState // the latest hard state
	HardAt journal.LSN

	payloads []payload
	byName   map[name]int // position in payloads of the latest payload with each name
	bindings map[record.Index]bound
}

// Of returns the history of a replica, which is empty if the journal has no frames for it.
func (hs Histories) Of(key Key) *History { return cmp.Or(hs[key], &History{}) }

// Start returns the position of the first frame that the history needs, or before if that is lower.
func (h *History) Start(before journal.LSN) journal.LSN {
	if len(h.payloads) > 0 {
		before = min(before, h.payloads[0].lsn)
	}
	if h.Hard != (journal.HardState{}) {
		before = min(before, h.HardAt)
	}
	return before
}

// bound is the content of one log index: either the name of a record or an internal Raft entry.
type bound struct {
	name
	term  uint64
	entry *journal.Entry
	lsn   journal.LSN // position of the internal entry
}

// name is the key by which a binding frame refers to a payload frame.
type name struct {
	epoch record.Epoch
	seq   record.Seq
}

type payload struct {
	lsn    journal.LSN
	body   []byte
	placed []journal.Placement
}

// Visit adds the next journal frame to the history of its replica.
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

// bind records a binding, which invalidates all earlier bindings at or above its index.
func (h *History) bind(b journal.Binding) {
	h.void(record.Index(b.Index))
	for k := range b.Count {
		h.Last = record.Index(b.Index) + record.Index(k)
		n := name{record.Epoch(b.Epoch), record.Seq(b.Seq) + record.Seq(k)}
		h.bindings[h.Last] = bound{name: n, term: b.Term}
	}
}

// void removes the bindings from index i on. A binding with a count of zero has only this effect;
// it is written when a transferred state is installed.
func (h *History) void(i record.Index) {
	for k := i; k <= h.Last; k++ {
		delete(h.bindings, k)
	}
	if h.Last >= i {
		h.Last = i - 1
	}
}
