// Package apply gives the committed records of a log to the replica's store, in order and many at a time, and
// makes the checkpoints after which the journal may go.
//
// Its input is what package recordlog enqueues. It never decides what is committed, and never talks to a
// peer.
//
// # Locks
//
// Loop.applying is held by whoever changes the store or the superblock, over syncs and calls of the log.
// Loop.mu guards the queue and is below the log's lock: the log is never called with it.
package apply

import (
	"context"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/recordlog"
)

// Config of a Loop.
type Config struct {
	Replica *local.Replica
	Log     *recordlog.Log
	// JournalEnd is where the journal ends now, and DiskRoom what its disk may still take.
	JournalEnd func() journal.LSN
	DiskRoom   func() (int64, error)
	// OnOpened is called when a checkpoint has let others join a replica that was alone.
	OnOpened func()

	Delay           time.Duration // that a record may wait for others to be applied with
	CheckpointBytes int64         // of journal between checkpoints
}

// Loop applies a log. It implements recordlog.Applier.
type Loop struct {
	cfg     Config
	replica *local.Replica
	log     *recordlog.Log
	delay   *time.Timer // calls Flush

	applying sync.Mutex
	batches  int // applied so far

	mu        sync.Mutex
	work      *sync.Cond // Run has something to do
	changed   *sync.Cond // a checkpoint is done, or see Wake
	queue     []recordlog.Item
	queued    int64 // bytes
	due       bool  // the first of the queue has waited for long enough
	urgent    int   // how many wait for it
	onApplied func([]*record.Record)

	checkpointWanted bool
	spaceWanted      bool        // and all the space that it frees
	checkpoints      int         // so far
	checkpointing    bool        // one is under way
	checkpointedAt   journal.LSN // where the journal ended at the last
	giveBackPaused   bool        // nothing is given back to it for a while

	snapshots  []snapshotRequest
	applyingTo record.Index // the last index that the store was given, or is being given
}

// New returns a loop that does nothing until Replay and Run are called.
func New(cfg Config) *Loop {
	a := &Loop{cfg: cfg, replica: cfg.Replica, log: cfg.Log}
	a.work, a.changed = sync.NewCond(&a.mu), sync.NewCond(&a.mu)
	a.delay = time.AfterFunc(time.Hour, a.Flush)
	a.delay.Stop()
	return a
}

// Run works until the replica has failed, or is closing and has applied all.
func (a *Loop) Run() {
	for a.awaitWork(); a.Next(); a.awaitWork() {
	}
}

// awaitWork returns when Next has something to do. Meanwhile it gives freed blocks back to the disk.
func (a *Loop) awaitWork() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for (a.replica.ReplacingState() || !a.batchIsDue() && !a.checkpointWanted) && !a.replica.Stopped() {
		if !a.surplusLocked() {
			a.work.Wait()
			continue
		}
		a.mu.Unlock()
		a.GiveBack()
		a.mu.Lock()
	}
}

// Next applies the next batch; where there is none, it makes a checkpoint. False: the replica has failed, or
// is closing and has applied all.
func (a *Loop) Next() bool {
	closing := a.replica.Closing() // before the look at the queue, which then has all that came until then
	items := a.dequeue()
	if a.replica.Err() != nil || len(items) == 0 && closing {
		return false
	}
	return a.change(func() error {
		if len(items) > 0 {
			return a.applyBatch(items)
		}
		return a.Checkpoint()
	})
}

// change calls work with the store to itself, unless the replica stops first. An error stops the replica.
func (a *Loop) change(work func() error) (ok bool) {
	if !a.lockStore() {
		return true
	}
	defer a.applying.Unlock()
	if err := work(); err != nil {
		_ = a.log.Fail(a.replica.MarkIfDamaged(err))
		return false
	}
	return true
}

// lockStore takes a.applying when the store is there and stays; false if the replica stops before.
func (a *Loop) lockStore() bool {
	for {
		a.applying.Lock()
		if !a.replica.ReplacingState() {
			return true
		}
		a.applying.Unlock()
		if a.replica.Stopped() {
			return false
		}
		a.mu.Lock()
		if a.replica.ReplacingState() && !a.replica.Stopped() {
			a.changed.Wait()
		}
		a.mu.Unlock()
	}
}

// applyBatch gives a batch to the store. a.applying is held.
func (a *Loop) applyBatch(items []recordlog.Item) error {
	if items = a.log.StillToApply(items); len(items) == 0 {
		return nil
	}
	if err := a.log.ProtectPlaced(items); err != nil {
		return err
	}
	if err := a.applyWithSnapshots(items); err != nil {
		return err
	}
	a.notifyReader(items)
	a.log.Applied(items[len(items)-1].Index, items)
	a.log.Retained.Flush()
	clear(items) // the queue's memory must not keep records alive
	if a.SinceCheckpoint() >= a.cfg.CheckpointBytes {
		if err := a.Checkpoint(); err != nil {
			return err
		}
	}
	if a.batches++; a.batches%busyBatches == 0 {
		return a.giveBackOne()
	}
	return nil
}

// entries are what the store takes.
func entries(items []recordlog.Item) []store.Entry {
	es := make([]store.Entry, len(items))
	for i := range items {
		es[i] = items[i].Entry
	}
	return es
}

// OnApplied names the reader of the store, who is told which records it has.
func (a *Loop) OnApplied(applied func([]*record.Record)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.onApplied = applied
}

// HasReader tells whether somebody was named.
func (a *Loop) HasReader() bool { return a.reader() != nil }

func (a *Loop) reader() func([]*record.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.onApplied
}

func (a *Loop) notifyReader(items []recordlog.Item) {
	notify := a.reader()
	if notify == nil {
		return
	}
	records := make([]*record.Record, 0, len(items))
	for i := range items {
		if r := items[i].Record; r != nil {
			records = append(records, r)
		}
	}
	notify(records)
}

// Pause returns when no batch and no checkpoint is under way, and lets none begin until resume is called.
func (a *Loop) Pause() (resume func()) {
	a.applying.Lock()
	return a.applying.Unlock
}

// Still calls work while the store stands still, with everything that was committed here before the call.
func (a *Loop) Still(ctx context.Context, work func(*store.Store) error) error {
	if err := a.log.AwaitApplied(ctx); err != nil {
		return err
	}
	if !a.lockStore() {
		return recordlog.ErrClosed
	}
	defer a.applying.Unlock()
	return work(a.replica.Store())
}

// Wake has everybody who waits look again at the replica, and at their contexts.
func (a *Loop) Wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.changed.Broadcast()
	a.work.Broadcast()
}
