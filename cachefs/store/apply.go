package store

import (
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Entry is a log entry. Record is nil if the entry has no payload.
type Entry struct {
	Index  record.Index
	Record *record.Record
	Placed []Placement // operations whose data is already in the arena
}

// Placement identifies the arena slot to which Place wrote an operation's data.
type Placement struct {
	Op   int
	Slot uint32
}

func (e *Entry) slot(op int) (slot uint32, placed bool) {
	for _, p := range e.Placed {
		if p.Op == op {
			return p.Slot, true
		}
	}
	return 0, false
}

// Apply applies the next committed log entries, which must be durable in this replica's journal. An
// error stops the store, and the effect of the entries is undefined until the store is reopened and
// the log is replayed.
func (s *Store) Apply(entries []Entry) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.db.admit(); err != nil {
		return err
	}
	s.batches.Add(1)
	s.preserve(entries)
	batch := s.db.pebble.NewBatch()
	defer batch.Close()
	touched := map[record.BlobID]*blob{}
	// Only the last mutation of each key in this batch is written to Pebble.
	newest := map[string]*newestOf{}
	for _, e := range entries {
		if e.Index != s.position.Index+1 {
			return s.fail(fmt.Errorf("apply: log entry %d does not directly follow entry %d", e.Index, s.position.Index))
		}
		if err := s.applyOne(newest, e, touched); err != nil {
			return s.fail(fmt.Errorf("apply index %d: %w", e.Index, err))
		}
		s.position.Index = e.Index
		s.unapplied.applied(&e)
	}
	s.arena.noteFreed()
	err := mutate(batch, newest)
	if err == nil {
		err = s.finish(batch, touched)
	}
	if err != nil {
		return s.fail(fmt.Errorf("apply up to index %d: %w", s.position.Index, err))
	}
	return nil
}

// newestOf holds the last mutation of a key within a batch. It is updated in place, because
// assigning to an existing map entry would copy the key.
type newestOf struct{ m *record.Mutation }

func mutate(batch *pebble.Batch, newest map[string]*newestOf) error {
	// Sorting makes the batch identical on every replica and in every run.
	for _, key := range slices.Sorted(maps.Keys(newest)) {
		m := newest[key].m
		var err error
		if m.Delete {
			err = batch.Delete(m.Key, nil)
		} else {
			err = batch.Set(m.Key, m.Value, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) applyOne(newest map[string]*newestOf, e Entry, touched map[record.BlobID]*blob) error {
	r := e.Record
	if r == nil || !s.position.Acceptance.Step(r.Kind, r.Name) {
		return nil
	}
	redo := e.Index <= s.opened
	if !redo {
		for i := range r.Muts {
			m := &r.Muts[i]
			if m.Key[0] >= meta.LocalPrefix {
				return fmt.Errorf("%w: record %v modifies a replica-local key", ErrCorrupt, r.Name)
			}
			if n := newest[string(m.Key)]; n != nil {
				n.m = m
			} else {
				newest[string(m.Key)] = &newestOf{m}
			}
		}
		s.responses.step(r)
	}
	for i := range r.Ops {
		var err error
		slot, placed := e.slot(i)
		switch {
		case !redo:
			err = s.applyOp(e.Index, r.Name, &r.Ops[i], touched, slot, placed)
		case !placed:
			err = s.redoOp(&r.Ops[i], touched)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// applyOp applies a block operation to a blob. It writes the arena before it updates the seals. A
// reader that saw the old seal therefore gets either the old block or a checksum mismatch, which
// makes it retry.
func (s *Store) applyOp(at record.Index, n record.Name, o *record.BlockOp, touched map[record.BlobID]*blob, slot uint32, placed bool) error {
	b, err := s.blobs.forChange(s.arena, o, touched)
	if err != nil || b == nil {
		return err
	}
	if placed && b.slot != slot {
		return fmt.Errorf("%w: data of blob %d was written to arena slot %d, but the blob is in slot %d",
			ErrCorrupt, o.Blob, slot, b.slot)
	}
	if o.Kind == record.WriteBlocks && !placed {
		if err := s.arena.write(b.slot, o.First, o.Data); err != nil {
			return err
		}
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	s.blobs.blocks.count(b, -1)
	defer s.blobs.blocks.count(b, 1)
	b.last = meta.Change{Epoch: n.Epoch, Seq: n.Seq}
	switch o.Kind {
	case record.WriteBlocks:
		for i := range o.Seals {
			if !b.present.Has(o.First + uint32(i)) {
				s.arena.freed.owed++
			}
			b.setSeal(o.First+uint32(i), o.Seals[i])
			b.present.Set(o.First + uint32(i))
			b.changed(o.First + uint32(i))
		}
		s.blobs.overwritten(o)
	case record.PunchBlocks:
		for i := o.First; i < o.First+o.Count; i++ {
			if b.present.Has(i) || b.filled.Has(i) {
				b.setSeal(i, record.Seal{})
				b.present.Clear(i)
				b.changed(i)
			}
		}
		s.blobs.overwritten(o)
		s.arena.freed.add(freed{at: at, slot: b.slot, blob: o.Blob, first: o.First, count: o.Count})
	case record.FreeBlob:
		s.arena.freed.addBlob(at, o.Blob, b.slot, b.present.Or(b.filled))
		b.gone = true
		none := meta.Bitmap{}
		b.present, b.filled, b.evicted, b.returned = none, none, none, none
		delete(s.blobs.bad, o.Blob)
	}
	return nil
}

// forChange returns and pins the blob that o modifies, and allocates a slot if the blob is new. It
// returns nil if there is nothing to modify.
func (c *blobCache) forChange(a *arena, o *record.BlockOp, touched map[record.BlobID]*blob) (*blob, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, err := c.getUnlocking(o.Blob, o.First, o.Count)
	if err != nil {
		return nil, err
	}
	if b == nil {
		if o.Kind != record.WriteBlocks {
			return nil, nil
		}
		slot, ok := c.reserved[o.Blob]
		if !ok {
			slot = a.allocate(o.Count == record.ChunkBlocks)
		}
		delete(c.reserved, o.Blob)
		b = &blob{residency: residency{slot: slot}, loaded: ^uint32(0), pinned: true}
		c.add(o.Blob, b)
	}
	if b.gone {
		return nil, fmt.Errorf("%w: record modifies blob %d, which was already freed", ErrCorrupt, o.Blob)
	}
	b.pinned = true
	touched[o.Blob] = b
	return b, nil
}

// redoOp rewrites blocks that the arena may have lost in a crash. It skips blocks whose stored seal
// is no longer the one in the record.
func (s *Store) redoOp(o *record.BlockOp, touched map[record.BlobID]*blob) error {
	if o.Kind != record.WriteBlocks {
		return nil
	}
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

// finish adds the residency, seals and position to the batch and commits it. Reads continue during
// the commit, because the touched blobs stay pinned in the cache until it is complete.
func (s *Store) finish(batch *pebble.Batch, touched map[record.BlobID]*blob) error {
	if err := s.blobs.save(batch, touched); err != nil {
		return err
	}
	if s.position.Index > s.opened {
		if err := batch.Set(appliedKey, encodeApplied(nil, s.position), nil); err != nil {
			return err
		}
		if s.responses.changed {
			if err := batch.Set(responsesKey, s.responses.append(nil), nil); err != nil {
				return err
			}
			s.responses.changed = false
		}
	}
	if err := s.db.commit(batch); err != nil {
		return err
	}
	s.blobs.saved(touched)
	return nil
}

// save adds the changes of the touched blobs to a batch.
func (c *blobCache) save(batch *pebble.Batch, touched map[record.BlobID]*blob) error {
	ids := slices.Sorted(maps.Keys(touched))
	c.mu.Lock()
	defer c.mu.Unlock()
	var buf []byte
	for _, id := range ids {
		b := touched[id]
		if err := b.saveEvicted(batch, id, nil); err != nil {
			return err
		}
		if b.gone {
			if err := b.deleteKeys(batch, id); err != nil {
				return err
			}
			continue
		}
		buf = b.append(buf[:0])
		if err := batch.Set(residencyKey(id), buf, nil); err != nil {
			return err
		}
	}
	// Seals follow all residencies, because Pebble inserts keys faster in ascending order.
	for _, id := range ids {
		b := touched[id]
		for g := range b.seals {
			if b.gone || b.dirty&(1<<g) == 0 {
				continue
			}
			buf = b.appendSeals(buf[:0], g)
			if err := batch.Set(sealKey(id, g), buf, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// saved unpins the touched blobs after their batch was committed.
func (c *blobCache) saved(touched map[record.BlobID]*blob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saves++
	for id, b := range touched {
		b.dirty, b.pinned = 0, b.unsaved()
		if b.gone {
			delete(c.entries, id)
		}
		// The blob may now be evicted from the cache, so a later checkpoint must not save this
		// stale object.
		if !b.unsaved() {
			delete(c.filled, id)
		}
	}
}

// EndReplay must be called once the log has been replayed to its end. It verifies that replay
// reached the index that the metadata already had, and then makes a checkpoint.
func (s *Store) EndReplay() (Checkpoint, error) {
	if at := s.Position().Index; at < s.opened {
		return Checkpoint{}, s.fail(fmt.Errorf("%w: metadata is at index %d, but the log ends at %d",
			ErrCorrupt, s.opened, at))
	}
	return s.Checkpoint()
}

// Checkpoint makes all applied entries durable and returns their position. The caller must persist
// the position and then call Reclaim.
func (s *Store) Checkpoint() (Checkpoint, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return Checkpoint{}, err
	}
	if err := s.arena.sync(); err != nil {
		return Checkpoint{}, s.fail(fmt.Errorf("checkpoint: %w", err))
	}
	if err := s.blobs.saveFilled(); err != nil {
		return Checkpoint{}, s.fail(fmt.Errorf("checkpoint: %w", err))
	}
	if err := s.db.flush(); err != nil {
		return Checkpoint{}, err
	}
	s.evictions.flushed++
	return s.position, nil
}
