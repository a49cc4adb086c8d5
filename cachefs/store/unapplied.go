package store

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// unapplied lists the log entries, in order, that the journal had when the store was opened and that
// this process has not applied yet. Store.applyMu guards it.
//
// A replica with peers applies an entry as soon as the group commits it, and records the commit index
// later. After a crash, the arena can therefore have the blocks of entries that replay does not reach.
// Such a block fails its old checksum until a peer confirms the commit and the entry is applied again.
// It cannot be read meanwhile, but it is not corrupt.
type unapplied []unappliedEntry

type unappliedEntry struct {
	index  record.Index
	name   record.Name // zero for an entry without a record
	writes map[record.BlobID]meta.Bitmap
}

// ExpectEntries tells the store which log entries an earlier process may have applied after the
// checkpoint. It must be called before any of them is applied.
func (s *Store) ExpectEntries(log []Entry) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for _, e := range log {
		if e.Index > s.opened {
			s.unapplied = append(s.unapplied, unappliedEntry{e.Index, e.name(), e.writesInPlace()})
		}
	}
}

func (e *Entry) name() (n record.Name) {
	if e.Record != nil {
		n = e.Record.Name
	}
	return n
}

// writesInPlace returns the blocks that applying the entry writes to the arena.
func (e *Entry) writesInPlace() (writes map[record.BlobID]meta.Bitmap) {
	if e.Record == nil {
		return nil
	}
	for i := range e.Record.Ops {
		o := &e.Record.Ops[i]
		if _, placed := e.slot(i); placed || o.Kind != record.WriteBlocks {
			continue
		}
		if writes == nil {
			writes = map[record.BlobID]meta.Bitmap{}
		}
		writes[o.Blob] = writes[o.Blob].Or(meta.BitmapOf(o.First, o.Count))
	}
	return writes
}

// applied removes an entry. If the group has committed another entry at its index, the listed entries
// were never committed, so no process has applied them.
func (u *unapplied) applied(e *Entry) {
	switch left := *u; {
	case len(left) == 0 || e.Index < left[0].index:
	case len(left) == 1 || e.name() != left[0].name:
		*u = nil
	default:
		*u = left[1:]
	}
}

// blocks returns the blocks of a blob that the entries overwrite.
func (u unapplied) blocks(id record.BlobID) (all meta.Bitmap) {
	for _, e := range u {
		all = all.Or(e.writes[id])
	}
	return all
}
