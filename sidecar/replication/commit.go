package replication

import (
	"errors"
	"time"

	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// A commit has every group propose what it has, syncs the journal once, and tells them. What arrives
// meanwhile shares the next one. Whoever waits for a record makes the commit, and the background where nobody
// does.

func (d *Disk) commitOnce(groups []*Group) {
	var due []*Group
	for _, g := range groups {
		if g.log.Propose() {
			due = append(due, g)
		}
	}
	if len(due) == 0 {
		return
	}
	start := telemetry.Now()
	lsn, err := d.Sync()
	end := telemetry.Now()
	d.slow.Store(end-start > slowSync)
	if d.cfg.OnSync != nil {
		d.cfg.OnSync(time.Duration(end - start))
	}
	for _, g := range due {
		if err != nil { // it is not tried again: it may succeed without the data
			_ = g.log.Fail(err)
		} else {
			g.log.Synced(lsn, start, end)
		}
	}
}

// Sync makes everything durable that was appended before the call: first the content that it left in arenas,
// then the journal.
func (d *Disk) Sync() (journal.LSN, error) {
	end := d.journal.End()
	d.mu.Lock()
	groups := d.groups
	d.mu.Unlock()
	for _, g := range groups {
		if err := g.log.SyncPlaced(); err != nil {
			return 0, err
		}
	}
	return d.journal.SyncTo(end)
}

// turns are how often somebody commits for others, before the background does.
const maxCommitRounds = 4

// CommitOrLeave commits what was appended before the call, or leaves it to who is in a sync now: that one
// commits once more. The caller is told by its group when it is done.
func (d *Disk) CommitOrLeave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.committing {
		d.wanted = true
		return
	}
	d.committing = true
	for turn := 0; turn == 0 || d.wanted && (turn < maxCommitRounds || d.cfg.Manual); turn++ {
		d.wanted = false
		d.commitLocked()
	}
	d.endLocked()
}

// CommitAndWait commits what was appended before the call, after the commit that is under way.
func (d *Disk) CommitAndWait() {
	for !d.CommitOrJoin() {
	}
}

// CommitOrJoin commits what was appended before the call. If a commit is under way, which may or may not have
// that, it only waits for its end and returns false.
func (d *Disk) CommitOrJoin() (committed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.committing {
		d.ended.Wait()
		return false
	}
	d.committing = true
	d.commitLocked()
	d.endLocked()
	return true
}

// commitLocked gives back d.mu meanwhile.
func (d *Disk) commitLocked() {
	groups := d.groups
	d.mu.Unlock()
	defer d.mu.Lock()
	d.commitOnce(groups)
}

// endLocked lets others commit, and has it done if somebody relies on it. d.mu is held.
func (d *Disk) endLocked() {
	d.committing = false
	d.ended.Broadcast()
	if d.wanted {
		d.wanted = false
		d.RequestCommit(true)
	}
}

// slowSync, in nanoseconds, is from when on a sync is left to the background by who has other frames to read.
const slowSync = int64(2 * time.Millisecond)

// Commit makes durable what was delivered (Group.Deliver), and answers for it. It does so here, or, where the
// disk is slow, has the background do it: signs of life of a peer must not wait for a disk.
func (d *Disk) Commit() {
	if !d.commitOwed.Swap(false) {
		return
	}
	if d.slow.Load() {
		d.RequestCommit(true)
		return
	}
	d.CommitOrLeave()
}

// RequestCommit has the background commit soon; at once if much waits. It wakes nobody where that is arranged
// already: most records are committed by whoever waits for them, and a goroutine woken for each would cost
// more than the record.
func (d *Disk) RequestCommit(atOnce bool) {
	if !d.armed.Swap(true) {
		wake(d.kick)
	}
	if atOnce {
		wake(d.now)
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// background commits what nobody waits for, and keeps the journal's next segment ready.
func (d *Disk) background() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if err := d.journal.Prepare(); err != nil && !errors.Is(err, journal.ErrNoSpace) {
			return // the journal has failed: every Append and Wait says so
		}
		select {
		case <-d.done:
			return
		case <-d.kick:
		}
		timer.Reset(d.cfg.MaxDelay)
		select {
		case <-d.done:
			return
		case <-timer.C:
		case <-d.now:
		}
		d.armed.Store(false) // before the commit: what is appended from here on may miss it
		d.CommitAndWait()
	}
}
