package apply

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// Checkpoint makes the applied state durable in the store, then records the checkpoint in the
// superblock, and then releases the journal segments that are no longer needed. The loop must be
// paused or not running.
func (a *Loop) Checkpoint() error {
	if a.replica.IsWitness() {
		return a.truncateWitness()
	}
	a.mu.Lock()
	a.checkpointing = true
	a.mu.Unlock()
	start := time.Now()
	needed := a.log.Retention.NeededFrom()
	at, err := a.replica.Store().Checkpoint()
	if err != nil {
		return err
	}
	a.writeback.checkpointed(time.Since(start))
	return a.saveCheckpoint(at, needed)
}

// saveCheckpoint records the position of a durable store and the first needed journal position in
// the superblock. It then frees arena slots and journal segments.
func (a *Loop) saveCheckpoint(at store.Checkpoint, needed journal.LSN) error {
	hasMembers, err := a.saveSuperblock(at, needed)
	if err != nil {
		return err
	}
	if err := a.log.ProtectPlaced(nil); err != nil {
		return err
	}
	a.log.Retention.SuperblockSaved()
	a.mu.Lock()
	all := a.spaceWanted
	a.mu.Unlock()
	if err := a.replica.Store().Reclaimer.Reclaim(at.Index, all); err != nil {
		return err
	}
	a.watchFreed()
	if err := a.releaseJournal(at.Index); err != nil || !hasMembers {
		return err
	}
	opened, err := a.log.Membership.OpenToOthers()
	if opened {
		a.cfg.OnOpened()
	}
	return err
}

func (a *Loop) saveSuperblock(at store.Checkpoint, needed journal.LSN) (hasMembers bool, err error) {
	from := a.log.Retention.Synced(needed)
	if err := a.replica.FS.Settle(); err != nil {
		return false, err
	}
	state, err := a.log.Retention.GroupState(at.Index)
	// Only a replica with peers can have its store replaced, so only it needs the salts file.
	if err == nil && state.Members != nil {
		err = a.replica.SaveSalts(nil)
	}
	if err != nil {
		return false, err
	}
	return state.Members != nil, a.replica.SaveSuperblock(at, from, state)
}

// truncateWitness takes the checkpoint of a witness, which has no store, by truncating its log.
func (a *Loop) truncateWitness() error {
	a.mu.Lock()
	a.checkpointWanted = false
	a.mu.Unlock()
	index, err := a.log.Witness.Truncate()
	if err != nil || index == 0 {
		return err
	}
	return a.releaseJournal(index)
}

// releaseJournal completes the checkpoint at an index: it frees journal segments and wakes the
// waiters.
func (a *Loop) releaseJournal(index record.Index) error {
	err := a.log.Retention.Release()
	a.replica.SetCheckpointed(index)
	end := a.cfg.JournalEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkpointedAt, a.checkpointWanted, a.spaceWanted = end, false, false
	a.checkpoints++
	a.checkpointing, a.budget.spent, a.budget.work = false, 0, 0
	a.changed.Broadcast()
	return err
}

// SinceCheckpoint returns the number of bytes by which the journal has grown since the last
// checkpoint.
func (a *Loop) SinceCheckpoint() int64 {
	end := a.cfg.JournalEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	return int64(end) - int64(a.checkpointedAt)
}

// requestIsOverdue reports whether a requested checkpoint must not wait for the queue to empty,
// which may never happen under write load. applied is the last entry that was applied.
func (a *Loop) requestIsOverdue(applied record.Index) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.checkpointWanted && applied >= a.wantedAfter && len(a.queue) > 0
}

// RequestCheckpoint schedules a checkpoint for when the entries that are queued now are applied.
func (a *Loop) RequestCheckpoint() { a.request(false) }

// RequestSpace schedules a checkpoint that immediately returns all freed space to the disk.
func (a *Loop) RequestSpace() { a.request(true) }

// request schedules a checkpoint and returns the number of checkpoints completed so far.
func (a *Loop) request(space bool) (before int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.queue); n > 0 && !a.checkpointWanted {
		a.wantedAfter = a.queue[n-1].Index
	}
	a.checkpointWanted, a.spaceWanted = true, a.spaceWanted || space
	a.work.Signal()
	return a.checkpoints
}

// AwaitCheckpoint requests a checkpoint and waits until the next one completes.
func (a *Loop) AwaitCheckpoint(ctx context.Context) error {
	defer context.AfterFunc(ctx, a.Wake)()
	if ctx.Err() == nil {
		a.await(a.request(false), func() bool { return ctx.Err() != nil })
	}
	return errors.Join(a.replica.Err(), ctx.Err())
}

// AwaitNewCheckpoint is like AwaitCheckpoint, but waits for a checkpoint that starts after the
// call.
func (a *Loop) AwaitNewCheckpoint(ctx context.Context) error {
	a.mu.Lock()
	underWay := a.checkpointing
	a.mu.Unlock()
	if underWay {
		if err := a.AwaitCheckpoint(ctx); err != nil {
			return err
		}
	}
	return a.AwaitCheckpoint(ctx)
}

// AwaitSpace is like RequestSpace, but waits for the checkpoint. It returns false if the replica
// stops or the store itself is blocked on disk space.
func (a *Loop) AwaitSpace() bool { return a.await(a.request(true), a.replica.Stalled) }

func (a *Loop) await(before int, abort func() bool) (done bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.checkpoints == before && !a.replica.Stopped() && !abort() {
		a.changed.Wait()
	}
	return a.checkpoints > before
}
