package store

import (
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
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
	s.arena.load.Used()
	entries, err := s.redo(entries)
	if err == nil && len(entries) > 0 {
		err = s.apply(entries)
	}
	if err != nil {
		return s.fail(err)
	}
	if s.db.seals.Buffered() > maxBufferedSeals {
		return s.writeSeals()
	}
	return nil
}

// apply applies entries that Pebble does not have yet.
func (s *Store) apply(entries []Entry) error {
	s.loadBlobs(entries)
	s.prefetchSeals(entries)
	s.Freezer.preserve(entries)
	batch := s.db.pebble.NewBatch()
	defer batch.Close()
	touched := make(map[record.BlobID]*blob, len(entries))
	// Only the last mutation of each key in this batch is written to Pebble.
	newest := make(map[string]*newestOf, len(entries))
	accepted := make([]*Entry, 0, len(entries))
	for i := range entries {
		if ok, err := s.advance(&entries[i]); err != nil {
			return err
		} else if ok {
			accepted = append(accepted, &entries[i])
		}
	}
	if err := s.writeBlocks(accepted, touched); err != nil {
		return fmt.Errorf("apply up to index %d: %w", s.position.Index, err)
	}
	for _, e := range accepted {
		if err := s.applyOne(newest, e, touched); err != nil {
			return fmt.Errorf("apply index %d: %w", e.Index, err)
		}
	}
	s.arena.noteFreed()
	if n := newest[string(xattrBytesKey)]; n != nil {
		s.deadXattrs.observe(n.m.Value)
	}
	err := mutate(batch, newest)
	if err == nil {
		err = s.blobs.findFreedSeals(touched)
	}
	if err == nil {
		err = s.savePosition(batch)
	}
	if err == nil {
		err = s.blobs.commit(batch, touched, !s.sealsAreShared())
	}
	if err != nil {
		return fmt.Errorf("apply up to index %d: %w", s.position.Index, err)
	}
	return nil
}

// advance moves the position to the next entry, and reports whether its record takes effect.
func (s *Store) advance(e *Entry) (accepted bool, _ error) {
	if e.Index != s.position.Index+1 {
		return false, fmt.Errorf("apply: log entry %d does not directly follow entry %d", e.Index, s.position.Index)
	}
	s.position.Index = e.Index
	s.unapplied.applied(e)
	return e.Record != nil && s.position.Acceptance.Step(e.Record.Kind, e.Record.Name), nil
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

func (s *Store) applyOne(newest map[string]*newestOf, e *Entry, touched map[record.BlobID]*blob) error {
	r := e.Record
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
	for i := range r.Ops {
		slot, placed := e.slot(i)
		if err := s.applyOp(e.Index, r.Name, &r.Ops[i], touched, slot, placed); err != nil {
			return err
		}
	}
	return nil
}

// applyOp applies a block operation to a blob, after writeBlocks has written its data.
func (s *Store) applyOp(at record.Index, n record.Name, o *record.BlockOp, touched map[record.BlobID]*blob, slot uint32, placed bool) error {
	b, err := s.blobs.forChange(s.arena, o, touched)
	if err != nil || b == nil {
		return err
	}
	if placed && b.slot != slot {
		return fmt.Errorf("%w: data of blob %d was written to arena slot %d, but the blob is in slot %d",
			ErrCorrupt, o.Blob, slot, b.slot)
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
		b.gone, b.sparse = true, b.present.Count() < record.ChunkBlocks/2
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
		b = &blob{slot: slot, loaded: sealfile.AllGroups, pinned: true}
		c.add(o.Blob, b)
	}
	if b.gone {
		return nil, fmt.Errorf("%w: record modifies blob %d, which was already freed", ErrCorrupt, o.Blob)
	}
	b.pinned = true
	touched[o.Blob] = b
	return b, nil
}

// savePosition adds the applied index and the saved responses to a batch.
func (s *Store) savePosition(batch *pebble.Batch) error {
	if err := batch.Set(appliedKey, encodeApplied(nil, s.position), nil); err != nil || !s.responses.changed {
		return err
	}
	s.responses.changed = false
	return batch.Set(responsesKey, s.responses.append(nil), nil)
}

// saveBlobs commits changes to blobs that do not come from the log. applyMu must be held.
func (s *Store) saveBlobs(touched map[record.BlobID]*blob) error {
	batch := s.db.pebble.NewBatch()
	defer batch.Close()
	return s.blobs.commit(batch, touched, false)
}

// commit adds the changes of the touched blobs to a batch and commits it. Reads continue during the
// commit, because the blobs stay pinned in the cache until it is complete. mayFile allows changed seals
// to go to the seal file.
func (c *blobCache) commit(batch *pebble.Batch, touched map[record.BlobID]*blob, mayFile bool) error {
	if err := c.save(batch, touched, mayFile); err != nil {
		return err
	}
	if err := c.db.commit(batch); err != nil {
		return err
	}
	c.saved(touched)
	return nil
}

func (c *blobCache) save(batch *pebble.Batch, touched map[record.BlobID]*blob, mayFile bool) (err error) {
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
		c.fileChanges(id, b, mayFile)
		buf = b.append(buf[:0])
		if err := batch.Set(residencyKey(id), buf, nil); err != nil {
			return err
		}
	}
	// Seals follow all residencies, because Pebble inserts keys faster in ascending order.
	for _, id := range ids {
		if b := touched[id]; !b.gone && err == nil {
			buf, err = b.saveSeals(batch, id, buf)
		}
	}
	return err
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
	s.arena.writeback.Drain()
	s.arena.placed.applied.Store(false)
	if err := s.arena.sync(); err != nil {
		return Checkpoint{}, s.fail(fmt.Errorf("checkpoint: %w", err))
	}
	if err := s.blobs.saveFilled(); err != nil {
		return Checkpoint{}, s.fail(fmt.Errorf("checkpoint: %w", err))
	}
	if err := s.writeSeals(); err != nil {
		return Checkpoint{}, err
	}
	if err := s.db.seals.Sync(); err != nil {
		return Checkpoint{}, s.fail(fmt.Errorf("checkpoint: %w", err))
	}
	s.Evictor.evictions.flushed++
	return s.position, nil
}
