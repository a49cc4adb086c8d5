// Package apply applies the committed records of a log to the replica's store, in order and in
// batches. It also takes checkpoints, which make the store durable up to an index so that the
// journal can be truncated.
//
// Its input is the records that package recordlog enqueues. It never decides what is committed, and
// never contacts a peer.
//
// # Locks
//
// Loop.applying is held for every change to the store or the superblock, including during syncs and
// calls into the log. Loop.mu guards the queue and is acquired after the log's lock, so the log
// must never be called while Loop.mu is held.
package apply

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

// Config configures a Loop.
type Config struct {
	Replica *local.Replica
	Log     *recordlog.Log
	// JournalEnd returns the current end of the journal, and DiskRoom the usable free space of its
	// disk.
	JournalEnd func() journal.LSN
	DiskRoom   func() (int64, error)
	// OnOpened is called when a checkpoint has allowed peers to join a replica that was alone.
	OnOpened func()
	// OnChanged is called after each batch and each checkpoint. It must not block.
	OnChanged func()

	Delay           time.Duration // maximum time that a record waits for its batch to fill
	CheckpointBytes int64         // journal growth between checkpoints
	ReplayTime      time.Duration // see replayBudget; 0 means no limit
}

// Loop applies the committed records of one replica. It implements recordlog.Applier.
type Loop struct {
	cfg     Config
	replica *local.Replica
	log     *recordlog.Log
	delay   *time.Timer // calls Flush

	applying  sync.Mutex
	writeback writeback

	mu         sync.Mutex
	work       *sync.Cond // signaled when Run has work
	changed    *sync.Cond // signaled when a checkpoint completes, and by Wake
	queue      []recordlog.Item
	queued     int64 // size of the queue in bytes
	queuedWork int   // sum of its recordlog.Item.Work
	due        bool  // the oldest queued record has waited for Config.Delay
	urgent     int   // number of active ApplyNow calls
	onApplied  func([]*record.Record)

	checkpointWanted bool
	wantedAfter      record.Index // the last entry that was queued when the checkpoint was requested
	spaceWanted      bool         // the requested checkpoint must return all freed space to the disk
	checkpoints      int          // number of checkpoints completed so far
	checkpointing    bool         // a checkpoint is in progress
	checkpointedAt   journal.LSN  // end of the journal at the last checkpoint
	giveBack         giveBack
	budget           replayBudget

	snapshots  []snapshotRequest
	applyingTo record.Index // last index that was applied or is being applied
}

// New returns a loop that does nothing until Replay and Run are called.
func New(cfg Config) *Loop {
	a := &Loop{cfg: cfg, replica: cfg.Replica, log: cfg.Log, budget: replayBudget{total: cfg.ReplayTime}}
	a.work, a.changed = sync.NewCond(&a.mu), sync.NewCond(&a.mu)
	a.delay = time.AfterFunc(time.Hour, a.Flush)
	a.delay.Stop()
	return a
}

// Run applies records until the replica fails, or until it is closing and the queue is empty.
func (a *Loop) Run() {
	for a.awaitWork(); a.Next(); a.awaitWork() {
	}
}

// awaitWork blocks until Next has work. While it waits, it returns freed blocks to the disk.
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

// Next applies the next batch, or takes a checkpoint if the queue is empty. It returns false if the
// replica has failed, or is closing and the queue is empty.
func (a *Loop) Next() bool {
	// Read the closing flag before the queue, so that no record enqueued before the close is
	// missed.
	closing := a.replica.Closing()
	items := a.dequeue()
	if a.replica.Err() != nil || len(items) == 0 && closing {
		return false
	}
	defer a.cfg.OnChanged()
	return a.change(func() error {
		if len(items) > 0 {
			return a.applyBatch(items)
		}
		return a.Checkpoint()
	})
}

// Change calls work with exclusive access to the store, unless the replica has stopped or has no
// store. An error from work stops the replica.
func (a *Loop) Change(work func(*store.Store) error) {
	if a.replica.ReplacingState() {
		return
	}
	a.change(func() error {
		if s := a.replica.Store(); s != nil && !a.replica.Stopped() {
			return work(s)
		}
		return nil
	})
}

// change calls work with exclusive access to the store, unless the replica stops first. An error
// from work stops the replica.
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

// lockStore waits until no state transfer is in progress and acquires a.applying. It returns false
// if the replica stops first.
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

// applyBatch applies a batch to the store. The caller holds a.applying.
func (a *Loop) applyBatch(items []recordlog.Item) error {
	if items = a.log.StillToApply(items); len(items) == 0 {
		return nil
	}
	start := time.Now()
	if err := a.log.ProtectPlaced(items); err != nil {
		return err
	}
	if err := a.applyWithSnapshots(items); err != nil {
		return err
	}
	a.notifyReader(items)
	last := items[len(items)-1].Index
	a.log.Applied(last, items)
	a.log.Retained.Flush()
	if slices.ContainsFunc(items, func(it recordlog.Item) bool { return len(it.Placed) > 0 }) {
		a.writeback.placed()
	}
	// Smoothing leaves a checkpoint no backlog to write in one burst.
	if a.writeback.applied(unplacedBytes(items), a.replica.Store().HasSealFile()) || a.replica.Smooth() {
		a.replica.Store().StartWriteback()
	}
	work := workOf(items)
	clear(items) // let the garbage collector free the records
	took := time.Since(start)
	if a.chargeBatch(len(items), work, took) || a.replica.Store().Reclaimer.Pending() >= maxPending || a.requestIsOverdue(last) {
		if err := a.Checkpoint(); err != nil {
			return err
		}
	}
	return a.giveBackAfterBatch(took)
}

// entries converts items to the type that the store applies.
func entries(items []recordlog.Item) []store.Entry {
	es := make([]store.Entry, len(items))
	for i := range items {
		es[i] = items[i].Entry
	}
	return es
}

// OnApplied registers the reader of the store, a callback that receives each batch of applied
// records. It must retain the Buffer of any record that it keeps.
func (a *Loop) OnApplied(applied func([]*record.Record)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.onApplied = applied
}

// HasReader reports whether OnApplied has registered a reader.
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

// Pause waits for the current batch or checkpoint to finish, and blocks further ones until resume
// is called.
func (a *Loop) Pause() (resume func()) {
	a.applying.Lock()
	return a.applying.Unlock
}

// Still calls work while applying is paused. The store contains everything that this replica
// committed before the call.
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

// Wake makes all waiters recheck the replica's state and their contexts.
func (a *Loop) Wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.changed.Broadcast()
	a.work.Broadcast()
}
