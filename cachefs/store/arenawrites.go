package store

import "github.com/remora-storage/remora/cachefs/record"

// mergedWrites combines the adjacent and repeated small writes of a batch, such as those to a database's
// log, into one system call.
type mergedWrites struct {
	arena       *arena
	slot, first uint32
	data        []byte // the pending write
	buffer      []byte // holds data once it is more than one operation's
}

// add writes blocks now, or leaves them to a later call of add or flush.
func (w *mergedWrites) add(slot, first uint32, data []byte) error {
	at := (int(first) - int(w.first)) * record.BlockSize
	if len(w.data) == 0 || slot != w.slot || at < 0 || at > len(w.data) || max(at+len(data), len(w.data)) > placeBytes {
		err := w.flush()
		w.slot, w.first, w.data = slot, first, data
		return err
	}
	if w.buffer == nil {
		w.buffer = make([]byte, placeBytes)
	}
	if &w.data[0] != &w.buffer[0] {
		copy(w.buffer, w.data)
	}
	w.data = w.buffer[:max(len(w.data), at+copy(w.buffer[at:], data))]
	return nil
}

// flush does the pending write.
func (w *mergedWrites) flush() error {
	data := w.data
	if w.data = nil; len(data) == 0 {
		return nil
	}
	return w.arena.write(w.slot, w.first, data)
}

// writeBlocks writes the data of accepted entries to the arena, and adds their blobs to touched. It runs
// before any seal changes. A reader that saw an old seal therefore gets either the old block or a
// checksum mismatch, which makes it retry.
func (s *Store) writeBlocks(entries []*Entry, touched map[record.BlobID]*blob) error {
	w := &s.writes
	for _, e := range entries {
		for i := range e.Record.Ops {
			o := &e.Record.Ops[i]
			if o.Kind != record.WriteBlocks {
				continue
			}
			b, err := s.blobs.forChange(s.arena, o, touched)
			if _, placed := e.slot(i); err == nil && !placed {
				err = w.add(b.slot, o.First, o.Data)
			}
			if err != nil {
				return err
			}
		}
	}
	return w.flush()
}
