package apply

import (
	"time"
)

// busyBatches are applied for each slot that is given back to the disk while there is always a next batch.
const busyBatches = 32

const (
	// giveBackRest is at least how long the disk is left alone between two slots' blocks that it gets back,
	// and giveBackPart how many times as long as one has taken.
	giveBackPause  = 50 * time.Millisecond
	giveBackFactor = 9
	// ample is how much room a disk must have for that. Where there is less, others may wait for those
	// blocks.
	ampleSpace = 4 << 30
)

// GiveBack gives the disk one freed slot's blocks back, if there is one. One at a time: where the disk
// discards what is punched, each can take tens of milliseconds, and a group that gave back a large file at
// once would stand still for so many seconds. Nor one after the other: each sync of the disk waits for what
// it discards just then.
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

// giveBackOne is GiveBack, and then lets the disk rest. a.applying is held.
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
