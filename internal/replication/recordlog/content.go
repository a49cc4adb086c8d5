package recordlog

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// errNoContent means that LoadPlaced has not loaded a record's placed content into memory.
var errNoContent = errors.New("the record's content is only in the arena and has not been loaded into memory")

// LoadPlaced loads the placed content of the records after an index from the arena into memory.
// Records that were recovered from the journal lack that content, and the sender cannot read it on
// demand because it holds the log's lock. Records whose content cannot be read are left unchanged.
// The caller must keep the store open.
func (l *Log) LoadPlaced(after record.Index) {
	var unloaded []store.Entry
	l.mu.Lock()
	for _, it := range l.placedItems() {
		if it.isAfter(after) && it.lacksContent() {
			unloaded = append(unloaded, it.Entry)
		}
	}
	l.mu.Unlock()

	loaded := map[record.Name]*record.Record{}
	for _, e := range unloaded {
		if r, err := withContent(l.replica.Store(), e); err == nil {
			loaded[r.Name] = r
		} else {
			l.replica.Logger.Warn("cannot read the content of an unapplied record from the arena", "err", err)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, it := range l.placedItems() {
		if r := loaded[it.Record.Name]; r != nil && it.lacksContent() {
			l.setRecord(it, r)
		}
	}
}

// withContent returns a copy of a record that has its placed content in memory.
func withContent(s *store.Store, e store.Entry) (_ *record.Record, err error) {
	r := *e.Record
	r.Ops = slices.Clone(r.Ops)
	for _, p := range e.Placed {
		if r.Ops[p.Op].Data, err = s.Filler.Placed(p.Slot, &r.Ops[p.Op]); err != nil {
			return nil, err
		}
	}
	return &r, nil
}

// setRecord replaces an item's record with one that includes its content, and updates the size
// counters.
func (l *Log) setRecord(it *Item, r *record.Record) {
	more := int64(r.EncodedSize()) - it.Size()
	it.Record, it.size = r, r.EncodedSize()
	if l.table.records[r.Name] == it {
		l.table.bytes += more
		l.table.total += more
	}
	if it.own {
		l.Owner.unaccepted += more
		l.unapplied += more
	}
}

// placedItems returns the unapplied records that have placed content, in journal order.
func (l *Log) placedItems() []*Item {
	var items []*Item
	for i := range l.Owner.recovered {
		items = append(items, &l.Owner.recovered[i])
	}
	items = slices.AppendSeq(items, maps.Values(l.table.records))
	items = slices.DeleteFunc(items, func(it *Item) bool { return len(it.Placed) == 0 || it.applied })
	slices.SortStableFunc(items, func(a, b *Item) int { return cmp.Compare(a.lsn, b.lsn) })
	return items
}
