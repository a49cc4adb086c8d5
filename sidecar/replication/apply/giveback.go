package apply

import (
	"time"
)

// busyBatches is the number of batches applied per released arena slot while the queue never runs
// empty.
const busyBatches = 32

const (
	// After releasing a slot, the loop pauses for giveBackFactor times as long as the release took,
	// and for at least giveBackPause.
	giveBackPause  = 50 * time.Millisecond
	giveBackFactor = 9
	// ampleSpace is the free space below which the pause is skipped, because writers may be waiting
	// for the released blocks.
	ampleSpace = 4 << 30
)

// GiveBack returns the blocks of one freed arena slot to the disk, if there is such a slot. On a
// disk that discards punched blocks, each slot can take tens of milliseconds, so releasing a large
// file all at once would stall the group for seconds. Slots are not released back to back either,
// because every sync on the disk waits for the discard in progress.
func (a *Loop) GiveBack() {
	if a.surplus() {
		a.change(a.giveBackOne)
	}
}

func (a *Loop) surplus() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.surplusLocked()
}

func (a *Loop) surplusLocked() bool {
	s := a.replica.Store()
	return s != nil && !a.giveBackPaused && !a.replica.ReplacingState() && s.Surplus()
}

// giveBackOne releases one slot and starts the pause before the next. The caller holds a.applying.
func (a *Loop) giveBackOne() error {
	if !a.surplus() {
		return nil
	}
	start := time.Now()
	if err := a.replica.Store().GiveBack(); err != nil {
		return err
	}
	pause := max(giveBackPause, giveBackFactor*time.Since(start))
	if free, err := a.cfg.DiskRoom(); err == nil && free < ampleSpace {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.giveBackPaused = true
	time.AfterFunc(pause, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.giveBackPaused = false
		a.work.Signal()
	})
	return nil
}
