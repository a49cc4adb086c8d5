package apply

import (
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

// The loop returns freed space to the disk as gently as its deadline allows. On a disk that discards
// punched blocks, a punch can take tens of milliseconds, and every sync on the disk waits for it.
const (
	// maxPending is the number of freed bytes that causes a checkpoint. Fewer wait for freedInterval.
	maxPending    = 128 << 20
	freedInterval = 10 * time.Second
	// After a piece, the loop pauses for giveBackFactor times as long as the piece took, and for at
	// least giveBackPause. It shortens the pauses to finish within giveBackDeadline.
	giveBackPause    = 50 * time.Millisecond
	giveBackFactor   = 9
	giveBackDeadline = 15 * time.Second
	// ampleSpace is the free space below which there are no pauses, because writers may be waiting
	// for the released blocks.
	ampleSpace = 4 << 30
)

// giveBack is the state of returning freed space. Loop.mu guards it.
type giveBack struct {
	deadline time.Time // for the current surplus; zero if none of it has been released yet
	paused   bool
	watching bool // a call of checkFreed is scheduled
}

// pauseAfter returns how long to pause after a piece that ended at now.
func (g *giveBack) pauseAfter(r store.Released, took time.Duration, now time.Time) time.Duration {
	gentle := max(giveBackPause, giveBackFactor*took)
	if r.Left == 0 {
		g.deadline = time.Time{}
		return gentle
	}
	if g.deadline.IsZero() {
		g.deadline = now.Add(giveBackDeadline)
	}
	share := g.deadline.Sub(now) / time.Duration(r.Left) * time.Duration(r.Done)
	return min(gentle, share-took)
}

// GiveBack returns one piece of the store's surplus to the disk, unless a pause is in effect.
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
	return s != nil && !a.giveBack.paused && !a.replica.ReplacingState() && s.Reclaimer.Surplus()
}

// giveBackAfterBatch releases what the batch has added to an overdrawn store, despite any pause.
// Otherwise it releases pieces for at most as long as the batch took. The caller holds a.applying.
func (a *Loop) giveBackAfterBatch(took time.Duration) error {
	s := a.replica.Store()
	if !s.Reclaimer.Freed() && !s.HasDeadXattrs() {
		return nil
	}
	a.watchFreed()
	for start := time.Now(); s.Reclaimer.Overdrawn() || a.surplus() && time.Since(start) < took; {
		if err := a.giveBackOne(); err != nil {
			return err
		}
	}
	return nil
}

// giveBackOne releases one piece and starts the pause before the next. The caller holds a.applying.
func (a *Loop) giveBackOne() error {
	s, start := a.replica.Store(), time.Now()
	if s == nil || !s.Reclaimer.Surplus() {
		return nil
	}
	released, err := s.Reclaimer.GiveBack()
	if err != nil {
		return err
	}
	now := time.Now()
	free, errFree := a.cfg.DiskRoom()
	a.mu.Lock()
	defer a.mu.Unlock()
	pause := a.giveBack.pauseAfter(released, now.Sub(start), now)
	// A timer cannot keep a shorter pause.
	if pause < time.Millisecond || errFree == nil && free < ampleSpace || a.giveBack.paused {
		return nil
	}
	a.giveBack.paused = true
	time.AfterFunc(pause, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.giveBack.paused = false
		a.work.Signal()
	})
	return nil
}

// watchFreed schedules checkFreed if the store has freed space that it has not released.
func (a *Loop) watchFreed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := a.replica.Store(); !a.giveBack.watching && s != nil && (s.Reclaimer.Freed() || s.HasDeadXattrs()) &&
		!a.replica.Stopped() {
		a.giveBack.watching = true
		time.AfterFunc(freedInterval, a.checkFreed)
	}
}

// checkFreed moves freed space along on a volume that has too few writes to do so.
func (a *Loop) checkFreed() {
	if s := a.replica.Store(); s != nil {
		s.Reclaimer.ExpireWarm()
		if free, err := a.cfg.DiskRoom(); err == nil {
			s.CompactXattrs(free)
		}
		if s.Reclaimer.Pending() > 0 {
			a.RequestCheckpoint()
		}
	}
	a.mu.Lock()
	a.giveBack.watching = false
	a.work.Signal()
	a.mu.Unlock()
	a.watchFreed()
}
