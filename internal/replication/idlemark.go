package replication

import (
	"time"

	"github.com/remora-storage/remora/internal/replication/journal"
)

// idlePeriod, plus Config.MaxDelay, is the interval at which markWhenIdle looks for new commits. The last
// batch lacks a sync mark for up to two such intervals.
const idlePeriod = 500 * time.Millisecond

// noteCommit records that a commit has synced the journal up to lsn. Overlapped commits end in any order.
func (d *Disk) noteCommit(lsn journal.LSN) {
	for last := d.lastCommit.Load(); last < uint64(lsn) && !d.lastCommit.CompareAndSwap(last, uint64(lsn)); {
		last = d.lastCommit.Load()
	}
	wake(d.committed)
}

// markWhenIdle covers the last commit before a pause with a sync mark. Without one, recovery would take
// corruption of that batch for a torn write, and drop records that were acknowledged long ago. While
// commits continue, each covers the one before, and markWhenIdle writes nothing.
func (d *Disk) markWhenIdle() {
	for {
		select {
		case <-d.done:
			return
		case <-d.committed:
		}
		select {
		case <-d.done:
			return
		case <-time.After(idlePeriod + d.cfg.MaxDelay):
		}
		if len(d.committed) == 0 && uint64(d.journal.SyncMark()) < d.lastCommit.Load() {
			d.markSynced()
		}
	}
}

// markSynced has any one group write the mark, because all share the journal.
func (d *Disk) markSynced() {
	d.mu.Lock()
	groups := d.groups
	d.mu.Unlock()
	for _, g := range groups {
		if g.log.MarkSynced() {
			return
		}
	}
}
