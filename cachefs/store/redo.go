package store

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// redo applies the leading entries that Pebble already had at Open, and returns the others. It only
// collects their operations, until it reaches the last such entry. It then repairs the seal file, and
// rewrites the blocks that the arena may have lost. applyMu must be held.
func (s *Store) redo(entries []Entry) (rest []Entry, _ error) {
	if s.position.Index >= s.opened {
		return entries, nil
	}
	for ; len(entries) > 0 && s.position.Index < s.opened; entries = entries[1:] {
		e := &entries[0]
		accepted, err := s.advance(e)
		if err != nil {
			return nil, err
		}
		for i := 0; accepted && i < len(e.Record.Ops); i++ {
			_, placed := e.slot(i)
			s.redoOps = append(s.redoOps, redoOp{&e.Record.Ops[i], placed})
		}
	}
	if s.position.Index < s.opened {
		return nil, nil
	}
	ops := s.redoOps
	s.redoOps = nil
	err := s.repairSeals(ops)
	if err == nil {
		err = s.rewriteBlocks(ops)
	}
	if err != nil {
		return nil, fmt.Errorf("replay up to index %d: %w", s.opened, err)
	}
	return entries, nil
}

// redoOp is an operation whose effect the metadata has, but the arena and the seal file may lack.
type redoOp struct {
	*record.BlockOp
	placed bool
}

// repairSeals brings the filed groups that ops have changed to the state of the metadata.
func (s *Store) repairSeals(ops []redoOp) error {
	if !s.db.seals.Exists() {
		return nil
	}
	var all []*sealfile.Repair
	byBlob := map[record.BlobID]*sealfile.Repair{}
	for _, o := range ops {
		repair, seen := byBlob[o.Blob]
		if !seen {
			r, err := s.blobs.readResidency(o.Blob)
			if err != nil {
				return err
			}
			if r != nil {
				s.arena.cover(r.slot) // a power cut may have shortened the arena
			}
			if r != nil && r.filed.Groups != 0 {
				repair = &sealfile.Repair{Location: r.location(o.Blob), Filed: r.filed.Groups, Present: r.present,
					Shared: s.sealsAreShared()}
				all = append(all, repair)
			}
			byBlob[o.Blob] = repair
		}
		if repair != nil {
			repair.Note(o.BlockOp)
		}
	}
	return s.db.seals.Repair(all)
}

// rewriteBlocks rewrites the blocks that ops have written in place.
func (s *Store) rewriteBlocks(ops []redoOp) error {
	touched := map[record.BlobID]*blob{}
	for _, o := range ops {
		if o.Kind != record.WriteBlocks || o.placed {
			continue
		}
		if err := s.rewrite(o.BlockOp, touched); err != nil {
			return err
		}
	}
	return s.saveBlobs(touched)
}

// rewrite rewrites the blocks of an operation, except those whose stored seal is no longer the one in
// the record.
func (s *Store) rewrite(o *record.BlockOp, touched map[record.BlobID]*blob) error {
	s.blobs.mu.Lock()
	b, err := s.blobs.get(o.Blob, o.First, o.Count)
	s.blobs.mu.Unlock()
	if err != nil || b == nil {
		return err
	}
	for i := range o.Seals {
		block := o.First + uint32(i)
		if have := b.seal(block); have == nil || *have != o.Seals[i] {
			continue
		}
		if err := s.arena.write(b.slot, block, o.Data[i*record.BlockSize:(i+1)*record.BlockSize]); err != nil {
			return err
		}
		if b.evicted.Has(block) {
			s.blobs.mu.Lock()
			b.evicted.Clear(block)
			s.blobs.blocks.evicted.Add(-1)
			b.pinned, touched[o.Blob] = true, b
			s.blobs.mu.Unlock()
		}
	}
	return nil
}
