package replication

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// commitOnce runs one group commit: every group proposes its new records, the journal is synced
// once, and the groups receive the result. Records that arrive during the sync share the next
// commit. A goroutine that waits for a record runs the commit itself; the background goroutine
// commits the records that have no waiter. overlap.go has the variant for disks with latency.
func (d *Disk) commitOnce(groups []*Group) {
	due := propose(groups)
	if len(due) == 0 {
		return
	} else if d.cfg.WriteAhead {
		d.finishOverlapped(d.endBatch(due))
		return
	}
	start := telemetry.Now()
	lsn, err := d.Sync()
	end := telemetry.Now()
	d.observeSync(lsn, start, end)
	reportSync(due, lsn, start, end, err)
}

// propose has all groups propose their new records, and returns the groups that need a sync.
func propose(groups []*Group) (due []*Group) {
	for _, g := range groups {
		if g.log.Propose() {
			due = append(due, g)
		}
	}
	return due
}

// observeSync records a commit's sync and its duration.
func (d *Disk) observeSync(lsn journal.LSN, start, end int64) {
	d.noteCommit(lsn)
	d.syncSpeed.observe(start, end)
	d.load.Synced(time.Duration(end - start))
	if d.cfg.OnSync != nil {
		d.cfg.OnSync(time.Duration(end - start))
	}
}

// reportSync passes the result of a commit's sync to the groups that needed it.
func reportSync(due []*Group, lsn journal.LSN, start, end int64, err error) {
	for _, g := range due {
		// A failed fsync is never retried: the retry could succeed although the data is lost.
		if err != nil {
			_ = g.log.Fail(err)
		} else {
			g.log.Synced(lsn, start, end)
		}
	}
}

// Sync makes everything durable that was appended before the call. The journal and the content that was
// placed directly in arenas are synced concurrently.
func (d *Disk) Sync() (journal.LSN, error) {
	end := d.journal.End()
	return d.journal.SyncBeside(end, d.syncArenas())
}

// syncArenas starts to sync the content that was placed before the call. await returns the result.
func (d *Disk) syncArenas() (await func() error) {
	d.mu.Lock()
	groups := d.groups
	d.mu.Unlock()
	var arenas []func() error
	for _, g := range groups {
		if g.log.PlacedIsSynced() {
			continue
		}
		syncPlaced := sync.OnceValue(g.log.SyncPlaced)
		if arenas = append(arenas, syncPlaced); !d.cfg.Manual {
			go func() { _ = syncPlaced() }() // the second call waits for the result
		}
	}
	if len(arenas) > 0 {
		d.mu.Lock()
		d.overlap.policy.placed(telemetry.Now())
		d.mu.Unlock()
	}
	return func() (err error) {
		for _, syncPlaced := range arenas {
			err = cmp.Or(err, syncPlaced())
		}
		return cmp.Or(err, d.fs.Failure()) // a concurrent caller may have run the sync that failed
	}
}

// maxCommitRounds limits the consecutive commits that one caller of CommitOrLeave runs on behalf of
// others. The background goroutine runs any further commits.
const maxCommitRounds = 4

// CommitOrLeave commits everything that was appended before the call. If another goroutine is
// already committing, CommitOrLeave asks it to run one more commit and returns immediately. The
// caller learns the result through its group.
func (d *Disk) CommitOrLeave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.overlapLocked() {
		return
	} else if d.committing {
		d.wanted = true
		return
	}
	d.committing = true
	rounds := maxCommitRounds
	if d.load.HasLatency() { // a handoff costs the caller less than another sync
		rounds = 1
	}
	for turn := 0; turn == 0 || d.wanted && (turn < rounds || d.cfg.Manual); turn++ {
		d.wanted = false
		d.commitLocked()
	}
	d.endLocked()
}

// CommitAndWait waits for any commit in progress, and then commits everything that was appended
// before the call.
func (d *Disk) CommitAndWait() {
	for !d.CommitOrJoin() {
	}
}

// CommitOrJoin commits everything that was appended before the call. If a commit is already in
// progress, CommitOrJoin only waits for that commit and returns false; that commit may not include
// the caller's records.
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

// commitLocked runs one commit. The caller holds d.mu, which is released during the commit.
func (d *Disk) commitLocked() {
	groups := d.groups
	d.mu.Unlock()
	defer d.mu.Lock()
	d.commitOnce(groups)
}

// endLocked allows the next commit to begin, and schedules one if it was requested in the meantime.
// The caller holds d.mu.
func (d *Disk) endLocked() {
	d.committing = false
	d.ended.Broadcast()
	if d.wanted {
		d.wanted = false
		d.RequestCommit(true)
	}
}

// Commit syncs and acknowledges the frames that were passed to Group.Deliver. It runs in the
// calling goroutine, unless the disk is slow: then the background goroutine commits, because
// heartbeats from a peer must not queue behind a disk sync.
func (d *Disk) Commit() {
	if !d.commitOwed.Swap(false) {
		return
	}
	if d.syncSpeed.slow.Load() || d.load.HasLatency() {
		if !d.startOverlapped() {
			d.RequestCommit(true)
		}
		return
	}
	d.CommitOrLeave()
}

// RequestCommit schedules a background commit, either after Config.MaxDelay or immediately. It does
// not wake the background goroutine if a commit is already scheduled: most records are committed by
// their waiter, and a wakeup per record would cost more than the record itself.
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

// background commits the records that have no waiter.
func (d *Disk) background() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if !d.journal.Prepared() {
			wake(d.prepare)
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
		// Clear the flag before the commit, because records appended from now on may miss this
		// commit.
		d.armed.Store(false)
		if !d.joinOverlapped() {
			d.CommitAndWait()
		}
	}
}

// prepareSegments preallocates the journal's next segment, which takes as long as hundreds of commits.
func (d *Disk) prepareSegments() {
	for {
		select {
		case <-d.done:
			return
		case <-d.prepare:
		}
		if err := d.journal.Prepare(); err != nil && !errors.Is(err, journal.ErrNoSpace) {
			return // the journal has failed; every Append and Wait reports the error
		}
	}
}
