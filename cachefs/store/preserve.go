package store

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// preserve saves the blocks that entries will overwrite to the undo logs of the frozen states, and
// syncs the logs. Entries that Pebble already had at Open were preserved before they were first
// applied. applyMu must be held.
func (s *Freezer) preserve(entries []Entry) {
	for _, f := range s.Frozen() {
		p := preserver{f: f, noted: map[record.BlobID]meta.Bitmap{}}
		if err := p.run(entries); err != nil {
			f.Abort(err)
		}
	}
}

// preserver collects the undo entries that one batch of log entries causes for one frozen state.
type preserver struct {
	f     *Frozen
	undos []undo
	noted map[record.BlobID]meta.Bitmap // blocks that already have an undo entry
}

func (p *preserver) run(entries []Entry) error {
	s := p.f.s
	acceptance := s.position.Acceptance
	for _, e := range entries {
		if e.Record == nil || !acceptance.Step(e.Record.Kind, e.Record.Name) {
			continue
		}
		for i := range e.Record.Ops {
			if err := p.note(&e.Record.Ops[i]); err != nil {
				return err
			}
		}
	}
	for batch := range slices.Chunk(p.undos, maxUndos) {
		if err := p.f.undo.append(batch, s.arena.direct); err != nil {
			return err
		}
	}
	return nil
}

// note adds undo entries for the blocks that an operation destroys. Placed data destroys nothing,
// because it goes to blocks that were never written.
func (p *preserver) note(o *record.BlockOp) error {
	s := p.f.s
	if o.Blob > p.f.LastBlob {
		return nil
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	b, err := s.blobs.get(o.Blob, o.First, o.Count)
	if err != nil || b == nil {
		return err
	}
	noted, doomed := p.noted[o.Blob].Or(p.f.undo.of(o.Blob).blocks), b.evicted
	if o.Kind == record.FreeBlob {
		p.undos = append(p.undos, undo{undoSlot, uint32(b.resident().Count()), b.slot, o.Blob})
	} else if doomed, err = p.frozenBlocks(b, o); err != nil {
		return err
	}
	doomed = doomed.Without(noted)
	for _, block := range list(doomed.Without(b.evicted)) {
		p.undos = append(p.undos, undo{undoBlock, block, b.slot, o.Blob})
	}
	for first, n := range doomed.And(b.evicted).Runs() {
		p.undos = append(p.undos, undo{undoEvicted, first, n, o.Blob})
	}
	p.noted[o.Blob] = noted.Or(doomed)
	return nil
}

// frozenBlocks returns the blocks of an operation that have not been written since the state was
// frozen.
func (p *preserver) frozenBlocks(b *blob, o *record.BlockOp) (blocks meta.Bitmap, _ error) {
	for i := o.First; i < o.First+o.Count; i++ {
		if b.seal(i) == nil {
			continue
		}
		if newer, err := p.f.s.db.newer(b.seal(i), p.f.Change); err != nil {
			return blocks, err
		} else if !newer {
			blocks.Set(i)
		}
	}
	return blocks, nil
}
