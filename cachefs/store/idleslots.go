package store

import (
	"cmp"
	"slices"
	"sort"

	"github.com/remora-storage/remora/disk"
)

const (
	// maxWarm is the number of free slots that keep their disk blocks while such slots are reused.
	maxWarm = 64
	// maxRun is the number of adjacent slots that one punch releases. Reads and writes of the arena
	// wait for a punch.
	maxRun = 32
)

// warmSlots holds the free slots that still have disk blocks.
type warmSlots struct {
	slots  []warmSlot // in ascending order
	blocks int64      // the sum of their counts
	keep   int        // how many slots are not surplus: maxWarm or 0
	active bool       // a slot was added or reused since the last call of Store.ExpireWarm
	reused int64      // blocks reused since the last call of arena.noteFreed
}

// warmSlot is a slot, and the number of its blocks that may use disk space. Deleting a large file leaves
// millions of them.
type warmSlot struct{ slot, count uint32 }

// add merges slots into the list. It moves only the entries above the lowest new one.
func (w *warmSlots) add(slots []freed) {
	if len(slots) == 0 {
		return
	}
	slices.SortFunc(slots, func(a, b freed) int { return cmp.Compare(a.slot, b.slot) })
	old := len(w.slots)
	w.slots = slices.Grow(w.slots, len(slots))[:old+len(slots)]
	for i, f := range slices.Backward(slots) {
		at := sort.Search(old, func(k int) bool { return w.slots[k].slot > f.slot })
		copy(w.slots[at+i+1:], w.slots[at:old])
		w.slots[at+i], old = warmSlot{f.slot, f.count}, at
		w.blocks += int64(f.count)
	}
	w.keep, w.active = maxWarm, true
}

// reuse removes and returns the lowest slot, so that the chunks of a file become adjacent.
func (w *warmSlots) reuse() uint32 {
	f := w.slots[0]
	w.slots = w.slots[1:]
	w.blocks -= int64(f.count)
	w.reused += int64(f.count)
	w.active = true
	return f.slot
}

// slotSet is a set of slots, with one bit for each.
type slotSet []uint64

func (s *slotSet) add(slot uint32) {
	if missing := int(slot/64) + 1 - len(*s); missing > 0 {
		*s = append(*s, make([]uint64, missing)...)
	}
	(*s)[slot/64] |= 1 << (slot % 64)
}

func (s *slotSet) has(slot uint32) bool {
	return int(slot/64) < len(*s) && (*s)[slot/64]&(1<<(slot%64)) != 0
}

// remove reports whether the slot was in the set.
func (s *slotSet) remove(slot uint32) bool {
	if !s.has(slot) {
		return false
	}
	(*s)[slot/64] &^= 1 << (slot % 64)
	return true
}

// slotRun is a range of adjacent slots.
type slotRun struct {
	first, count uint32
	blocks       int64 // number of blocks that are known to use disk space
}

// takeIdle removes and returns adjacent free slots whose disk blocks should be released. It leaves
// up to keep warm slots. The run is empty if there are no others.
func (a *arena) takeIdle(keep int) (r slotRun) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for w := &a.warm; len(w.slots) > keep && r.count < maxRun; r.count++ {
		f := w.slots[len(w.slots)-1]
		if r.count > 0 && f.slot != r.first-1 {
			break
		}
		w.slots, w.blocks = w.slots[:len(w.slots)-1], w.blocks-int64(f.count)
		r.first, r.blocks = f.slot, r.blocks+int64(f.count)
	}
	if r.count > 0 || len(a.old) == 0 {
		return r
	}
	for r.first = a.old[0]; len(a.old) > 0 && a.old[0] == r.first+r.count && r.count < maxRun; r.count++ {
		a.unclean.remove(a.old[0])
		a.old = a.old[1:]
	}
	return r
}

// giveBack punches a run that takeIdle returned through f, and makes its slots free. After an error,
// the slots are idle again.
func (a *arena) giveBack(f disk.File, r slotRun) error {
	err := a.punchSlots(f, r)
	if err == nil {
		a.release(r)
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for slot := r.first; slot < r.first+r.count; slot++ {
		a.old = append(a.old, slot)
		a.unclean.add(slot)
	}
	return err
}
