package store

import (
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
)

// EvictAbsent records absent blocks as evicted, and returns their size. The lists must be a peer's
// response to results of Missing of the same Store, and the caller must have verified that the
// blocks can be fetched. The change may become durable at any time, and is durable after the next
// checkpoint. EvictAbsent may modify lists.
//
// It skips blocks that are no longer absent, and blocks whose record is not applied here yet. The
// other seals are current for the reasons that Fill and FillAll give.
//
// The result is the same as that of Fill, Evict and PunchEvicted:
//
//  1. Each blob gets a slot.
//  2. The arena is extended to the last of the blocks and synced, because Open rejects an arena
//     that ends before a present block.
//  3. Each blob's residency, seals and eviction marks go to Pebble in one batch.
func (s *Evictor) EvictAbsent(lists []SealList) (bytes int64, _ error) {
	slots, err := s.extendArena(lists)
	if err != nil || len(slots) == 0 {
		return 0, err
	}
	for _, slot := range slots { // a reused slot would otherwise keep its old disk blocks
		if err := s.arena.clean(s.arena.file, slot); err != nil {
			return 0, s.fail(err)
		}
	}
	if err := s.Filler.syncArena(s.arena.sync); err != nil {
		return 0, err
	}
	for batch := range slices.Chunk(lists, sealBatch) {
		n, err := s.markAbsent(batch)
		if bytes += n; err != nil {
			return bytes, err
		}
	}
	return bytes, nil
}

// extendArena reserves and returns the slots for EvictAbsent, and writes zeros to the block with
// the highest offset. It removes from the lists the blocks that EvictAbsent must skip.
func (s *Evictor) extendArena(lists []SealList) (slots []uint32, _ error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return nil, err
	}
	if s.arena.replaying() {
		return nil, errors.New("cannot record evicted blocks while the log is being replayed")
	}
	var lastSlot, lastBlock uint32
	for i := range lists {
		l := &lists[i]
		if _, err := s.keepAbsent(l); err != nil {
			return nil, err
		} else if l.IsZero() {
			continue
		}
		slot, err := s.blobs.slotOf(s.arena, l.Blob, false)
		if err != nil {
			return nil, err
		}
		if slots = append(slots, slot); slot >= lastSlot {
			lastSlot, lastBlock = slot, l.Seals[len(l.Seals)-1].Block
		}
	}
	if len(slots) == 0 {
		return nil, nil
	}
	err := s.arena.place(lastSlot, lastBlock, zeroBlock[:], true)
	if err != nil && !isNoSpace(err) {
		err = s.fail(err)
	}
	return slots, err
}

// keepAbsent restricts l to the blocks that are absent and whose record is applied, and returns the
// chunk's row. applyMu must be held.
func (s *Evictor) keepAbsent(l *SealList) (Want, error) {
	row, err := s.absentNow(l.Ino, l.Chunk)
	if err != nil {
		return row, err
	}
	for i := range l.Seals {
		newer, err := s.db.newer(&l.Seals[i], row.Last)
		if err != nil {
			return row, err
		}
		if newer || row.Blob != l.Blob {
			row.Blocks.Clear(l.Seals[i].Block)
		}
	}
	l.Keep(row.Blocks)
	return row, nil
}

// markAbsent is the last step of EvictAbsent.
func (s *Evictor) markAbsent(lists []SealList) (bytes int64, _ error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.db.admit(); err != nil {
		return 0, err
	}
	touched := map[record.BlobID]*blob{}
	for i := range lists {
		l := &lists[i]
		row, err := s.keepAbsent(l) // records may have been applied since extendArena
		if err == nil && !l.IsZero() {
			touched[l.Blob], err = s.markBlob(l, &row)
		}
		if err != nil {
			return 0, s.fail(err)
		}
		bytes += l.Bytes()
	}
	if err := s.saveBlobs(touched); err != nil {
		return 0, s.fail(err)
	}
	s.counts.filled.Add(bytes)
	return bytes, nil
}

// markBlob adds the blocks of l to their blob as evicted, and returns the pinned blob. applyMu must
// be held.
func (s *Evictor) markBlob(l *SealList, row *Want) (*blob, error) {
	b, err := s.blobs.pin(l.Blob)
	if err != nil {
		return nil, err
	}
	made := b == nil
	if made {
		b = s.Filler.newBlob(row, false)
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	if made {
		delete(s.blobs.reserved, l.Blob)
		s.blobs.add(l.Blob, b)
	}
	s.blobs.blocks.any.Store(true)
	s.blobs.blocks.count(b, -1)
	defer s.blobs.blocks.count(b, 1)
	for _, seal := range l.Seals {
		b.setSeal(seal.Block, seal)
	}
	b.present, b.evicted = b.present.Or(l.Blocks), b.evicted.Or(l.Blocks)
	s.evictions.unpunched[l.Blob] = s.evictions.flushed // the slot may hold outdated data
	return b, nil
}
