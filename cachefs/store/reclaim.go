package store

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Freed space returns to the disk in these steps:
//
//  1. It is pending until a checkpoint covers the record that freed it.
//  2. Reclaim makes a freed slot warm, and a punched range due. Whole-chunk writes reuse warm slots.
//  3. Everything beyond maxWarm slots is surplus, which GiveBack releases piece by piece. A punch can
//     take tens of milliseconds on a disk with discard enabled, so the caller paces the pieces.
//  4. While the surplus is above maxSurplus, the arena must not grow faster than it is released
//     (Overdrawn).
//  5. Warm slots that nothing reuses become surplus too (ExpireWarm).

// maxSurplus is the number of warm and due blocks above which growth has to be paid for.
const maxSurplus = 128 << 20 / record.BlockSize

// Reclaimer is the part of a Store that returns freed space to the arena and to the file system.
type Reclaimer struct{ *Store }

// Reclaim makes the slots that were freed at or below the durable checkpoint at available for
// reuse. If all is true, it also releases their disk space immediately.
func (s *Reclaimer) Reclaim(at record.Index, all bool) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	a := s.arena
	s.Freezer.frozen.parkOld(a)
	a.endReplay()
	s.Evictor.evictions.reclaimed = s.Evictor.evictions.flushed
	slots := slices.DeleteFunc(a.freed.take(at), func(f freed) bool { return s.Freezer.frozen.park(f.slot) })
	a.mu.Lock()
	a.warm.add(slots)
	a.mu.Unlock()
	for more := all; more; {
		pieces, err := s.giveBackOne(0)
		if err != nil {
			return s.fail(err)
		}
		more = pieces > 0
	}
	a.noteFreed()
	return nil
}

// Released describes one call of GiveBack, in slots and blobs with punched ranges.
type Released struct{ Done, Left int }

// GiveBack releases the disk space of a few adjacent surplus slots, or of one blob's punched ranges.
// It must not be called before the first Reclaim.
func (s *Reclaimer) GiveBack() (r Released, err error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.arena.mu.Lock()
	keep := s.arena.warm.keep
	s.arena.mu.Unlock()
	if r.Done, err = s.giveBackOne(keep); err != nil {
		return r, s.fail(err)
	}
	r.Left = s.arena.noteFreed()
	return r, nil
}

// Freed reports whether a checkpoint followed by Reclaim would free disk space.
func (s *Reclaimer) Freed() bool { return s.arena.reclaimable.Load() }

// Pending returns the number of freed bytes that wait for a checkpoint.
func (s *Reclaimer) Pending() int64 { return s.arena.pending.Load() }

// Unreleased returns the number of freed bytes that are known to still use disk space.
func (s *Reclaimer) Unreleased() int64 { return s.arena.unreleased.Load() }

// Surplus reports whether GiveBack has disk space to release.
func (s *Reclaimer) Surplus() bool { return s.arena.surplus.Load() }

// Overdrawn reports whether GiveBack must be called before more records are applied.
func (s *Reclaimer) Overdrawn() bool {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.arena.freed.owed >= record.ChunkBlocks && s.Surplus()
}

// ExpireWarm makes all warm slots surplus, unless one was added or reused since the last call.
func (s *Reclaimer) ExpireWarm() {
	a := s.arena
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.warm.active && len(a.warm.slots) > 0 {
		a.warm.keep = 0
		a.surplus.Store(true)
	}
	a.warm.active = false
}

// noteFreed updates the fields that describe the freed space. It returns the number of surplus
// slots and blobs. Store.applyMu must be held.
func (a *arena) noteFreed() (surplus int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f, w := &a.freed, &a.warm
	f.owed, w.reused = max(f.owed-w.reused, -maxRun*record.ChunkBlocks), 0 // credit for one piece at most
	if w.blocks+f.dueBlocks <= maxSurplus {
		f.owed = 0
	}
	surplus = len(f.due) + len(a.old) + max(len(w.slots)-w.keep, 0)
	a.surplus.Store(surplus > 0 && !a.fresh)
	a.reclaimable.Store(surplus+len(f.pending)+len(w.slots) > 0)
	a.pending.Store(f.pendingBlocks * record.BlockSize)
	a.unreleased.Store((f.pendingBlocks + f.dueBlocks + w.blocks) * record.BlockSize)
	return surplus
}

// giveBackOne releases the next piece, but leaves up to keep warm slots. It returns the number of
// slots or blobs in the piece. applyMu must be held.
func (s *Reclaimer) giveBackOne(keep int) (int, error) {
	a := s.arena
	if r := a.takeIdle(keep); r.count > 0 {
		a.freed.owed -= r.blocks
		return int(r.count), a.giveBack(a.file, r)
	}
	if len(a.freed.due) == 0 {
		return 0, nil
	}
	return 1, s.punchAbsent(a.freed.nextDue())
}

// punchAbsent releases the punched blocks of a blob that have not been rewritten since. It skips
// freed blobs, whose whole slot is released separately. It also skips blocks that were punched
// again after the checkpoint, because the checkpoint may still refer to them.
func (s *Reclaimer) punchAbsent(id record.BlobID, blocks meta.Bitmap) error {
	s.blobs.mu.Lock()
	b, err := s.blobs.get(id, 0, 0)
	s.blobs.mu.Unlock()
	if err != nil || b == nil || b.gone {
		return err
	}
	for first, n := range blocks.Without(b.present).Without(s.arena.freed.punched[id]).Runs() {
		if err := s.arena.punch(b.slot, first, n); err != nil {
			return err
		}
		s.arena.freed.owed -= int64(n)
	}
	return nil
}
