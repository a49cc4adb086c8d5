package replication

import (
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// A record that arrives during a commit would wait for that commit's sync, and then for its own. On a disk
// with latency, concurrent commits therefore overlap (docs/decisions/0071):
//
//  1. Up to maxOverlapped commits write their batches to the disk at the same time. Their starts are evenly
//     spaced, so that the first records of a burst do not occupy all of them.
//  2. The syncs still run one at a time, and each covers all earlier batches. On a disk without a volatile
//     cache, little is left for them to wait for.
const (
	maxOverlapped = 4
	// maxSpacing keeps one slow write from delaying the next commit.
	maxSpacing = int64(5 * time.Millisecond)
	// contendedTime is how long commits overlap after one was requested during another. A single writer thus
	// does not pay for filling the journal's pages.
	contendedTime = int64(200 * time.Millisecond)
	// placedPause is how long commits are serial after one has synced an arena, which cannot be written ahead.
	placedPause = int64(200 * time.Millisecond)
	// After maxSlowFlushes more slow flushes than fast ones, commits are serial for flushPause. Serial commits
	// have larger batches, and so need fewer flushes.
	maxSlowFlushes = 8
	flushPause     = int64(10 * time.Second)
)

// overlapPolicy decides whether and when commits overlap. Times are in nanoseconds on the telemetry clock.
type overlapPolicy struct {
	contendedUntil int64
	pausedUntil    int64
	slowFlushes    int
	spacing        int64 // between the starts of two commits
}

// requested records that a commit is needed, and reports whether it should overlap. busy means that another one
// is in progress.
func (p *overlapPolicy) requested(now int64, busy bool) bool {
	if busy {
		p.contendedUntil = now + contendedTime
	}
	return p.pausedUntil <= now && now < p.contendedUntil
}

// placed records that a commit has to sync an arena.
func (p *overlapPolicy) placed(now int64) { p.pausedUntil = max(p.pausedUntil, now+placedPause) }

// committed records the times of an overlapped commit. Its flush is slow if it took longer than its write.
func (p *overlapPolicy) committed(start, written, end int64) {
	p.spacing = min((written-start)/maxOverlapped, maxSpacing)
	if end-written <= written-start {
		p.slowFlushes = max(p.slowFlushes-1, 0)
	} else if p.slowFlushes++; p.slowFlushes >= maxSlowFlushes {
		p.slowFlushes, p.pausedUntil = 0, end+flushPause
	}
}

// overlap is the state of a Disk's overlapped commits.
type overlap struct {
	next chan struct{} // requests a commit

	// starting is a lock of the goroutine that starts the next commit. It is acquired before groups. It is a
	// channel because it is held while the disk is idle, and a wait for a mutex stops the clock of testing/synctest.
	starting chan struct{}
	last     overlappedCommit // last.due is also guarded by groups

	groups sync.RWMutex // held for reading during each commit; acquired before Disk.mu

	// Disk.mu guards these fields.
	policy  overlapPolicy
	running int
}

// overlappedCommit is a commit whose records have been proposed.
type overlappedCommit struct {
	due   []*Group
	batch journal.Batch
	start int64
	err   error
}

// covers reports whether c completes the writes of the groups in due, given the end of the journal.
func (c *overlappedCommit) covers(due []*Group, end journal.LSN) bool {
	return end <= c.batch.End && !slices.ContainsFunc(due, func(g *Group) bool { return !slices.Contains(c.due, g) })
}

// overlapLocked starts an overlapped commit of everything that was appended before the call, unless it returns
// false. The caller holds d.mu.
func (d *Disk) overlapLocked() bool {
	o := &d.overlap
	// Where syncs are faster, the additional commits would cost too much CPU time.
	slow := d.load.HasLatency() && d.syncSpeed.slow.Load()
	if !slow || !o.policy.requested(telemetry.Now(), d.committing || o.running > 0) {
		return false
	}
	wake(o.next)
	return true
}

// startOverlapped is overlapLocked for callers that do not hold d.mu.
func (d *Disk) startOverlapped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.overlapLocked()
}

// joinOverlapped is like startOverlapped for records without a waiter, which are no reason to begin overlapping.
func (d *Disk) joinOverlapped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.overlap.policy.requested(telemetry.Now(), false) && d.overlapLocked()
}

// runOverlapped runs one overlapped commit at a time, until the disk is closed.
func (d *Disk) runOverlapped() {
	o := &d.overlap
	for {
		o.starting <- struct{}{}
		if !d.awaitOverlapped() {
			<-o.starting
			return
		}
		o.groups.RLock()
		c, needed := d.beginOverlapped()
		<-o.starting
		if needed {
			d.finishOverlapped(c)
		}
		o.groups.RUnlock()
	}
}

// awaitOverlapped returns true when the next commit should start, or false when the disk is closed. The caller
// holds overlap.starting.
func (d *Disk) awaitOverlapped() bool {
	o := &d.overlap
	select {
	case <-d.done:
		return false
	case <-o.next:
	}
	d.mu.Lock()
	at := o.last.start + o.policy.spacing
	d.mu.Unlock()
	time.Sleep(time.Duration(at - telemetry.Now()))
	return true
}

// beginOverlapped proposes all new records. The caller holds overlap.starting.
func (d *Disk) beginOverlapped() (c overlappedCommit, needed bool) {
	o := &d.overlap
	d.mu.Lock()
	groups := d.groups
	d.mu.Unlock()
	due := propose(groups)
	if len(due) == 0 || o.last.covers(due, d.journal.End()) {
		return c, false
	}
	o.last = d.endBatch(due)
	return o.last, true
}

// endBatch returns a commit of the journal's unsynced frames, which the caller must finish.
func (d *Disk) endBatch(due []*Group) overlappedCommit {
	c := overlappedCommit{due: due, start: telemetry.Now()}
	c.batch, c.err = d.journal.EndBatch()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.overlap.running++
	return c
}

// finishOverlapped writes and syncs the batch of a commit.
func (d *Disk) finishOverlapped(c overlappedCommit) {
	c.batch.Write()
	written := telemetry.Now()
	var lsn journal.LSN
	if c.err == nil {
		lsn, c.err = d.journal.SyncAhead(c.batch.End, d.syncArenas())
	}
	end := telemetry.Now()
	d.mu.Lock()
	if d.overlap.running--; !c.batch.Empty() {
		d.overlap.policy.committed(c.start, written, end)
	}
	d.mu.Unlock()
	if !c.batch.Empty() { // otherwise, this commit has only waited for the rest of another one
		d.observeSync(lsn, c.start, end)
	}
	reportSync(c.due, lsn, c.start, end, c.err)
}
