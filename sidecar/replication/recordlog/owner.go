package recordlog

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/consensus"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// ErrClosed: the group was closed.
var ErrClosed = errors.New("the volume's log is closed")

// ErrFenced: another owner has opened a newer epoch. What this one answered and the group had not accepted is
// lost.
var ErrFenced = errors.New("another owner has taken over the volume")

// Owner is the log as the volume's one writer uses it, where that is in this process.
type Owner struct {
	log        *Log
	name       record.Name // of the epoch that this process has begun
	unaccepted int64       // bytes
	appending  journal.LSN // a payload is being written at or behind it; 0 if none is
	recovered  []Item      // what an owner that died here had answered, and is not accepted
	fenced     error
	lost       int // answered records that were discarded
	waiters    []*waiter

	// These need no lock.
	idleWaiters sync.Pool
	wokeMany    atomic.Bool // with the last commit
}

// patience is how many ticks a change may be unaccepted before new ones wait unanswered.
const stallTicks = 20

// Admit waits while too much is unaccepted or unapplied, but not for space on the disk: deletes must pass.
func (o *Owner) Admit() error {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	// A commit wakes who waits here, so it is asked for only once for the same records.
	requestedAt := int64(-1)
	for o.err() == nil && !l.replica.Closing() && !l.replica.Stalled() && o.congested() {
		if requestedAt != o.unaccepted {
			requestedAt = o.unaccepted
			l.cfg.Disk.RequestCommit(true)
		}
		done := l.applier.ApplyNow()
		l.changed.Wait()
		done()
	}
	return o.err()
}

// congested tells that too much is under way, or that the group makes no progress.
func (o *Owner) congested() bool {
	l := o.log
	_, stalledTicks := l.core.Unaccepted()
	return o.unaccepted > l.cfg.MaxUnaccepted || l.unapplied > l.cfg.MaxUnapplied || stalledTicks >= stallTicks
}

// Append writes the record's payload frame to the journal: it survives the death of the process. Calls come
// one at a time, in the order of seq.
func (o *Owner) Append(r *record.Record, span telemetry.SpanRef) error {
	l := o.log
	from, err := o.beginAppend()
	if err != nil {
		return err
	}
	it, err := l.writer.sealAndWrite(r)

	l.mu.Lock()
	o.appending = 0
	if o.supersededByNewerEpoch() {
		l.changed.Broadcast() // for StillToApply
	}
	if err != nil {
		if errors.As(err, new(*journal.FailedError)) || errors.As(err, new(storeError)) {
			l.fail(err)
		}
		l.unlock()
		return err
	}
	it.lsn, it.span, it.since = from, span, telemetry.Now()
	l.Throttle.charge(it.Size())
	o.propose(it)
	much := o.unaccepted > l.cfg.MaxUnaccepted/4
	if !l.core.Alone() && l.IsLarge(r.DataBytes()) {
		l.process() // on its way while the one before is being synced: peers would wait for it
	}
	l.unlock()
	l.cfg.Disk.RequestCommit(much)
	return nil
}

// beginAppend has checkpoints keep the journal from its end on. It takes the lock.
func (o *Owner) beginAppend() (journal.LSN, error) {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := o.err(); err != nil {
		return 0, err
	}
	if l.replica.Closing() { // the session has ended before: nobody should come
		return 0, ErrClosed
	}
	o.appending = l.cfg.Journal.End()
	return o.appending, nil
}

// propose puts a record whose payload frame was written at the end of what is to be committed.
func (o *Owner) propose(it *Item) {
	l := o.log
	l.Rest.wake()
	it = l.table.put(it)
	it.own = true
	o.unaccepted += it.Size()
	l.unapplied += it.Size()
	l.core.Append(consensus.Entry{Kind: it.Record.Kind, Name: it.Record.Name})
}

// withdraw stops counting a record that will not pass through the log here as this owner's.
func (o *Owner) withdraw(it *Item) {
	if it.own {
		it.own = false
		o.unaccepted -= it.Size()
		o.log.unapplied -= it.Size()
	}
}

// Unaccepted is how many records wait for the group.
func (o *Owner) Unaccepted() int {
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	n, _ := o.log.core.Unaccepted()
	return n
}

// active reports whether this process owns the volume, or is about to.
func (o *Owner) active() bool { return o.fenced == nil && (o.name.Epoch != 0 || o.unaccepted > 0) }

// err is why the owner can go on no more.
func (o *Owner) err() error {
	if err := o.log.replica.Err(); err != nil {
		return err
	}
	return o.fenced
}
