package recordlog

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
)

// Retention tracks how much of the journal the log needs. A checkpoint calls NeededFrom before it
// makes the store durable, and calls SuperblockSaved and Release after the superblock is durable.
type Retention struct {
	log    *Log
	kept   journal.LSN // first needed position according to the superblock, or an earlier one
	hardAt journal.LSN // lower bound on the position of the latest HardState
}

// Keep retains the journal from a position on, until the next checkpoint.
func (r *Retention) Keep(from journal.LSN) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.kept = from
}

// Kept returns the position below which this log needs no journal frames, even after a crash.
func (r *Retention) Kept() journal.LSN {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.kept
}

// NeededFrom returns the first journal position that unapplied records need.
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

// Synced limits a position to the synced part of the journal, so that it can be stored in a
// superblock. A power failure may truncate the unsynced part, and that must not look like
// corruption.
func (r *Retention) Synced(from journal.LSN) journal.LSN {
	return min(from, r.log.cfg.Journal.Synced())
}

// GroupState returns the Raft state that the superblock stores with a checkpoint at an index. It is
// empty while the replica is alone.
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

// SuperblockSaved stops retaining the part of the journal that the new superblock does not need. It
// must not be called earlier: another log may release segments at any time, and a crash would
// recover from the old superblock.
func (r *Retention) SuperblockSaved() {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.kept = min(r.log.replica.JournalFrom(), r.hardAt)
}

// Release frees the journal segments that no log needs. It first appends and syncs a new HardState,
// because the previous one may be in those segments.
func (r *Retention) Release() error {
	l := r.log
	err := r.saveHardState()
	if errors.Is(err, journal.ErrNoSpace) {
		// The segments before the current HardState can be released safely, which may provide space
		// for the next segment.
		if err = l.cfg.Disk.Release(r.hardAt); err == nil {
			err = r.saveHardState()
		}
	}
	if err == nil {
		r.Keep(l.replica.JournalFrom())
		err = l.cfg.Disk.Release(l.cfg.Journal.End())
	}
	if errors.Is(err, journal.ErrNoSpace) {
		err = nil // the old HardState stays valid, and its segment is retained
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.writer.noSpace != nil {
		l.cfg.Disk.RequestCommit(true)
	}
	return err
}

// saveHardState appends and syncs the current HardState. It runs without the log's lock, because
// only checkpoints use hardAt.
func (r *Retention) saveHardState() error {
	start := r.log.cfg.Journal.End()
	commit, err := r.log.appendHardState()
	if err != nil {
		return err
	}
	r.hardAt = start
	return r.log.syncHardState(commit)
}
