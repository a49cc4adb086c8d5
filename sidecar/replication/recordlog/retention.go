package recordlog

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// Retention is how much of the journal the log needs. Whoever makes a checkpoint calls NeededFrom before the
// store is made durable, and SuperblockSaved and Release after the superblock is.
type Retention struct {
	log    *Log
	kept   journal.LSN // what the superblock says that the journal is needed from, or less
	hardAt journal.LSN // where the newest HardState starts, at least
}

// Keep says from where on the journal stays until the first checkpoint.
func (r *Retention) Keep(from journal.LSN) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.kept = from
}

// Kept is the position below which this log needs nothing, also after a crash.
func (r *Retention) Kept() journal.LSN {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.kept
}

// NeededFrom is from where on the journal is needed for what is not applied.
func (r *Retention) NeededFrom() journal.LSN {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.neededFrom()
}

func (r *Retention) neededFrom() journal.LSN {
	l := r.log
	from := cmp.Or(l.Owner.appending, l.cfg.Journal.End())
	for i := range l.Owner.recovered {
		from = min(from, l.Owner.recovered[i].lsn)
	}
	return l.table.neededFrom(0, from)
}

// Synced is a position as a superblock may name it: never above what is synced. A power cut may leave the
// journal shorter than its end, and that is no damage.
func (r *Retention) Synced(from journal.LSN) journal.LSN {
	return min(from, r.log.cfg.Journal.Synced())
}

// GroupState is what the superblock keeps with a checkpoint at an index. It has no members while the replica
// is alone.
func (r *Retention) GroupState(at record.Index) (diskdir.GroupState, error) {
	if !r.log.Membership.recorded.Load() {
		return diskdir.GroupState{}, nil
	}
	state, err := r.log.StateAt(at)
	if err != nil {
		return diskdir.GroupState{}, fmt.Errorf("look up the term of index %d: %w", at, err)
	}
	return local.EncodeState(state)
}

// SuperblockSaved lets go of what the superblock does not name any more. Not before: another log may have the
// journal's segments given back at any time, and a crash finds the superblock of before.
func (r *Retention) SuperblockSaved() {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.kept = min(r.log.replica.JournalFrom(), r.hardAt)
}

// Release gives back the segments that nobody needs. First it makes a new HardState durable, which outlives
// them.
func (r *Retention) Release() error {
	l := r.log
	err := r.saveHardState()
	if errors.Is(err, journal.ErrNoSpace) {
		// What goes now has no HardState that is needed, and may be the next segment.
		if err = l.cfg.Disk.Release(r.hardAt); err == nil {
			err = r.saveHardState()
		}
	}
	if err == nil {
		r.Keep(l.replica.JournalFrom())
		err = l.cfg.Disk.Release(l.cfg.Journal.End())
	}
	if errors.Is(err, journal.ErrNoSpace) {
		err = nil // the old one stays, and so does its segment
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.writer.noSpace != nil {
		l.cfg.Disk.RequestCommit(true)
	}
	return err
}

// saveHardState is called without the lock: only who makes a checkpoint uses hardAt.
func (r *Retention) saveHardState() error {
	start := r.log.cfg.Journal.End()
	commit, err := r.log.appendHardState()
	if err != nil {
		return err
	}
	r.hardAt = start
	return r.log.syncHardState(commit)
}
