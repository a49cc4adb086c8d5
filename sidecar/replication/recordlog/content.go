package recordlog

import (
	"cmp"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// withContent returns a copy of a record that has its placed content in memory.
func withContent(s *store.Store, e store.Entry) (_ *record.Record, err error) {
	r := *e.Record
	r.Ops = slices.Clone(r.Ops)
	for _, p := range e.Placed {
		if r.Ops[p.Op].Data != nil {
			continue
		}
		if s == nil {
			return nil, local.ErrUnavailable
		}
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
