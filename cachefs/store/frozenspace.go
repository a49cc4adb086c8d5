package store

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// Bytes is how much content is on the disk for this state and not for the live one.
func (f *Frozen) Bytes() int64 { return f.undo.fileBytes.Load() + f.undo.slotBytes.Load() }

// FrozenBytes is about that of all states. They share freed blobs, so of those the most that one keeps counts.
func (s *Store) FrozenBytes() int64 {
	var files, slots int64
	for _, f := range s.Frozen() {
		files, slots = files+f.undo.fileBytes.Load(), max(slots, f.undo.slotBytes.Load())
	}
	return files + slots
}

// metadataBytes is the size of its tables that the live state has compacted away.
func (f *Frozen) metadataBytes() (bytes int64) {
	on, dir := f.s.cfg.FS, filepath.Join(f.dir, "meta")
	names, _ := on.List(dir) // it may be dropped just now
	for _, name := range names {
		if _, err := on.Stat(filepath.Join(f.s.cfg.Dir, "meta", name)); err == nil {
			continue
		}
		if info, err := on.Stat(filepath.Join(dir, name)); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// park takes a free slot if a frozen state has content there.
func (all *frozenStates) park(slot uint32) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.parkLocked(slot)
}

func (all *frozenStates) parkLocked(slot uint32) bool {
	needed := slices.ContainsFunc(all.load(), func(f *Frozen) bool { return f.undo.blobIn(slot) != 0 })
	if needed {
		all.parked = append(all.parked, slot)
	}
	return needed
}

// parkOld is park for the slots that were free at Open, before any of them is given out.
func (all *frozenStates) parkOld(a *arena) {
	all.mu.Lock()
	defer all.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fresh {
		a.old = slices.DeleteFunc(a.old, all.parkLocked)
	}
}

// unlist forgets a state, and gives the arena the slots that no other one needs.
func (all *frozenStates) unlist(f *Frozen, a *arena) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list.Store(new(slices.DeleteFunc(slices.Clone(all.load()), func(o *Frozen) bool { return o == f })))
	parked := all.parked
	all.parked = nil
	free := slices.DeleteFunc(parked, all.parkLocked)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, slot := range free {
		a.old, a.unclean[slot] = append(a.old, slot), true
		a.reclaimable.Store(true)
		a.surplus.Store(true)
	}
}

// worthYielding is the least that a state must take to be given up for space.
const minYieldBytes = 1 << 20

// YieldFrozen gives up a frozen state for a full disk: the oldest expendable one, else the oldest. False if
// none takes space worth that.
func (s *Store) YieldFrozen() bool {
	large := slices.DeleteFunc(slices.Clone(s.Frozen()),
		func(f *Frozen) bool { return f.Bytes()+f.metadataBytes() < minYieldBytes })
	if len(large) == 0 {
		return false
	}
	first := max(slices.IndexFunc(large, func(f *Frozen) bool { return f.Expendable }), 0)
	large[first].Abort(errors.New("the disk is full and writes need the space"))
	for slot, ok := s.arena.takeIdle(0); ok; slot, ok = s.arena.takeIdle(0) { // not by Apply, which may be stalled
		err := disk.PunchHole(s.arena.direct, offset(slot, 0), record.ChunkSize)
		if err != nil {
			s.arena.keep(slot) // GiveBack meets the error again
			break
		}
		s.arena.release(slot)
	}
	return true
}
