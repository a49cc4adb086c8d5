package store

import (
	"github.com/remora-storage/remora/cachefs/record"
)

// Reclaim makes the slots that were freed at or below the durable checkpoint at available for
// reuse. If all is true, it also releases their disk space immediately. Otherwise GiveBack releases
// it gradually, because a punch can take tens of milliseconds on disks with discard enabled.
func (s *Store) Reclaim(at record.Index, all bool) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.frozen.parkOld(s.arena)
	s.arena.endReplay()
	s.evictions.reclaimed = s.evictions.flushed
	for _, f := range s.arena.take(at) {
		if f.blob != 0 {
			s.arena.due = append(s.arena.due, f)
		} else if !s.frozen.park(f.slot) {
			s.arena.keep(f.slot)
		}
	}
	for more := all; more; {
		var err error
		if more, err = s.giveBackOne(0); err != nil {
			return s.fail(err)
		}
	}
	s.arena.noteFreed()
	return nil
}

// GiveBack releases the disk space of one freed slot or range that is unlikely to be reused soon
// (see Surplus). It must not be called before the first Reclaim.
func (s *Store) GiveBack() error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if _, err := s.giveBackOne(maxWarm); err != nil {
		return s.fail(err)
	}
	s.arena.noteFreed()
	return nil
}

// noteFreed updates the flags behind Store.Freed and Store.Surplus. Store.applyMu must be held.
func (a *arena) noteFreed() {
	due := len(a.due)
	a.surplus.Store(!a.replaying() && (due > 0 || a.idle(maxWarm) > 0))
	a.reclaimable.Store(len(a.freed)+due > 0 || a.idle(0) > 0)
}

// Surplus reports whether GiveBack has disk space to release.
func (s *Store) Surplus() bool { return s.arena.surplus.Load() }

// giveBackOne releases the disk space of the next freed range or slot, but leaves up to warm slots
// allocated. applyMu must be held.
func (s *Store) giveBackOne(warm int) (more bool, err error) {
	if len(s.arena.due) > 0 {
		f := s.arena.due[0]
		s.arena.due = s.arena.due[1:]
		err = s.punchAbsent(f)
	} else if slot, ok := s.arena.takeIdle(warm); ok {
		err = s.arena.giveBack(slot)
	}
	return len(s.arena.due) > 0 || s.arena.idle(warm) > 0, err
}

func (a *arena) giveBack(slot uint32) error {
	err := a.punch(slot, 0, record.ChunkBlocks)
	a.release(slot)
	return err
}

// punchAbsent releases the blocks of a punched range that have not been rewritten since. It skips
// freed blobs, whose whole slot is released separately. It also skips blocks that were punched
// again after the checkpoint, because the checkpoint may still refer to them.
func (s *Store) punchAbsent(f freed) error {
	s.blobs.mu.Lock()
	b, err := s.blobs.get(f.blob, 0, 0)
	s.blobs.mu.Unlock()
	if err != nil || b == nil || b.gone {
		return err
	}
	keep := b.present.Or(s.arena.punched[f.blob])
	for i := f.first; i < f.first+f.count; {
		n := uint32(0)
		for i+n < f.first+f.count && !keep.Has(i+n) {
			n++
		}
		if n > 0 {
			if err := s.arena.punch(b.slot, i, n); err != nil {
				return err
			}
		}
		i += max(n, 1)
	}
	return nil
}
