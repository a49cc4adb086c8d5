package recordlog

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// errNoContent: LoadPlaced has not brought it.
var errNoContent = errors.New("the record's content is only in the arena and has not been loaded into memory")

// LoadPlaced reads into memory what records behind an index have in the arena alone, because they come from
// the journal of an earlier process: whoever sends them holds the lock, and must not wait for the disk. What
// cannot be read stays as it is. The caller keeps the store open.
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
		if r.Ops[p.Op].Data, err = s.Placed(p.Slot, &r.Ops[p.Op]); err != nil {
			return nil, err
		}
	}
	return &r, nil
}

// setRecord gives an item that copy, and counts what it has more.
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

// placedItems are the records that are not applied and have content in the arena alone, in the order of the
// journal.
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
