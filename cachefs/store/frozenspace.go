package store

import (
	"errors"
	"path/filepath"
	"slices"
)

// Bytes returns the size of the data that is kept on disk only for this frozen state and not for
// the live store.
func (f *Frozen) Bytes() int64 { return f.undo.fileBytes.Load() + f.undo.slotBytes.Load() }

// FrozenBytes estimates the disk space of all frozen states. The states share freed blobs, so only
// the largest amount that any one state keeps is counted for those.
func (s *Freezer) FrozenBytes() int64 {
	var files, slots int64
	for _, f := range s.Frozen() {
		files, slots = files+f.undo.fileBytes.Load(), max(slots, f.undo.slotBytes.Load())
	}
	return files + slots
}

// metadataBytes returns the size of the frozen state's Pebble files that the live store has since
// compacted away.
func (f *Frozen) metadataBytes() (bytes int64) {
	on, dir := f.s.cfg.FS, filepath.Join(f.dir, "meta")
	names, _ := on.List(dir) // the state may be dropped concurrently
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

// park keeps a freed slot out of use if a frozen state has data in it, and reports whether it did
// so.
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

// parkOld parks the slots that were free at Open and that frozen states need. It runs before any of
// these slots is reused.
func (all *frozenStates) parkOld(a *arena) {
	all.mu.Lock()
	defer all.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fresh {
		a.old = slices.DeleteFunc(a.old, all.parkLocked)
	}
}

// unlist removes f from the list, and returns to the arena the slots that no other frozen state
// needs.
func (all *frozenStates) unlist(f *Frozen, a *arena) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list.Store(new(slices.DeleteFunc(slices.Clone(all.load()), func(o *Frozen) bool { return o == f })))
	parked := all.parked
	all.parked = nil
	free := slices.DeleteFunc(parked, all.parkLocked)
	slices.Sort(free) // so that adjacent slots are released together
	a.addOld(free)
}

// inherit gives the arena the slots that were free at Open, except those that frozen states need.
func (all *frozenStates) inherit(a *arena, used slotSet) {
	all.mu.Lock()
	defer all.mu.Unlock()
	var free []uint32
	for slot := range a.inherited {
		if !used.has(slot) && !a.adopted.has(slot) && !all.parkLocked(slot) {
			free = append(free, slot)
		}
	}
	a.addOld(free)
}

// minYieldBytes is the minimum size of a frozen state that is worth aborting to free disk space.
const minYieldBytes = 1 << 20

// YieldFrozen aborts one frozen state to free space on a full disk. It picks the oldest expendable
// state, or else the oldest state. It returns false if no state is large enough to be worth
// aborting.
func (s *Freezer) YieldFrozen() bool {
	large := slices.DeleteFunc(slices.Clone(s.Frozen()),
		func(f *Frozen) bool { return f.Bytes()+f.metadataBytes() < minYieldBytes })
	if len(large) == 0 {
		return false
	}
	first := max(slices.IndexFunc(large, func(f *Frozen) bool { return f.Expendable }), 0)
	large[first].Abort(errors.New("the disk is full and writes need the space"))
	// Release the space here, because Apply may be blocked on the full disk.
	for r := s.arena.takeIdle(0); r.count > 0; r = s.arena.takeIdle(0) {
		if err := s.arena.giveBack(s.arena.direct, r); err != nil {
			break // GiveBack will retry and report the error
		}
	}
	return true
}
