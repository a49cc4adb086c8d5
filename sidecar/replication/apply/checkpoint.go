package apply

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/journal"
)

// Checkpoint makes what is applied durable in the store, moves the superblock to it, and lets the journal go
// that it made superfluous: in this order. The caller has paused the loop, or the loop does not run.
func (a *Loop) Checkpoint() error {
	if a.replica.IsWitness() {
		return a.truncateWitness()
	}
	a.mu.Lock()
	a.checkpointing = true
	a.mu.Unlock()
	needed := a.log.Retention.NeededFrom()
	at, err := a.replica.Store().Checkpoint()
	if err != nil {
		return err
	}
	return a.saveCheckpoint(at, needed)
}

// saveCheckpoint makes the position of a durable store durable, with from where on the journal is needed, and
// then gives back slots and segments.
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
	if err := a.replica.Store().Reclaim(at.Index, all); err != nil {
		return err
	}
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
	if err == nil && state.Members != nil { // else nobody could replace the store
		err = a.replica.SaveSalts(nil)
	}
	if err != nil {
		return false, err
	}
	return state.Members != nil, a.replica.SaveSuperblock(at, from, state)
}

// truncateWitness is the checkpoint of a replica without a store.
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

// releaseJournal ends a checkpoint at an index.
func (a *Loop) releaseJournal(index record.Index) error {
	err := a.log.Retention.Release()
	a.replica.SetCheckpointed(index)
	end := a.cfg.JournalEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkpointedAt, a.checkpointWanted, a.spaceWanted = end, false, false
	a.checkpoints++
	a.checkpointing = false
	a.changed.Broadcast()
	return err
}

// SinceCheckpoint is by how many bytes the journal has grown since the last one.
func (a *Loop) SinceCheckpoint() int64 {
	end := a.cfg.JournalEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	return int64(end) - int64(a.checkpointedAt)
}

// RequestCheckpoint has one made when the queue is empty.
func (a *Loop) RequestCheckpoint() { a.request(false) }

// RequestSpace has one made that gives all freed space back to the disk at once.
func (a *Loop) RequestSpace() { a.request(true) }

// request returns how many checkpoints were made before.
func (a *Loop) request(space bool) (before int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkpointWanted, a.spaceWanted = true, a.spaceWanted || space
	a.work.Signal()
	return a.checkpoints
}

// AwaitCheckpoint is RequestCheckpoint, and waits for it.
func (a *Loop) AwaitCheckpoint(ctx context.Context) error {
	defer context.AfterFunc(ctx, a.Wake)()
	if ctx.Err() == nil {
		a.await(a.request(false), func() bool { return ctx.Err() != nil })
	}
	return errors.Join(a.replica.Err(), ctx.Err())
}

// AwaitNewCheckpoint is AwaitCheckpoint for one that begins after the call.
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

// AwaitSpace is RequestSpace, and waits for it; false if the replica stops, or the store itself waits for
// space.
func (a *Loop) AwaitSpace() bool { return a.await(a.request(true), a.replica.Stalled) }

func (a *Loop) await(before int, abort func() bool) (done bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.checkpoints == before && !a.replica.Stopped() && !abort() {
		a.changed.Wait()
	}
	return a.checkpoints > before
}
