package recordlog

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/telemetry"
)

// ErrClosed means that the group was closed.
var ErrClosed = errors.New("the volume's log is closed")

// ErrFenced means that another owner has begun a newer epoch. Records that this owner acknowledged
// to the application but that the group had not accepted are lost.
var ErrFenced = errors.New("another owner has taken over the volume")

// Owner is the part of the log that the volume's only writer uses, if it runs in this process.
type Owner struct {
	log        *Log
	name       record.Name // name of the Owner record of this process's epoch
	applied    record.Seq  // the last record of that epoch that the store has applied
	unaccepted int64       // size of the unaccepted records, in bytes
	appending  journal.LSN // lower bound on the position of the append in progress; 0 if there is none
	recovered  []Item      // unaccepted records that a crashed owner on this node had acknowledged
	fenced     error
	lost       int // number of acknowledged records that were discarded
	waiters    []*waiter
	bulk       bulkWindow
	reserved   int64 // bytes of the writes between reserveBacklog and EndWrite

	// The following fields do not need the log's lock.
	bulkTurn    sync.Mutex // held by the first caller of enterWindow; taken before the log's lock
	backlogTurn sync.Mutex // the same for reserveBacklog
	idleWaiters sync.Pool
	wokeMany    atomic.Bool // the last commit that woke any waiter woke more than one
}

// stallTicks is how long a record may stay unaccepted before Admit blocks new changes.
const stallTicks = 20

// Admit blocks while too much data is unaccepted or unapplied. It does not wait for disk space,
// because deletes must get through on a full disk.
func (o *Owner) Admit() error {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	// Every commit wakes this loop, so request a commit only once for the same set of records.
	requestedAt := int64(-1)
	for o.err() == nil && !l.replica.Closing() && !l.replica.Stalled() && o.congested() {
		if requestedAt != o.unaccepted {
			requestedAt = o.unaccepted
			l.cfg.Disk.RequestCommit(true)
		}
		done := l.applier.ApplyNow()
		l.liveness.admitting++
		l.changed.Wait()
		l.liveness.admitting--
		done()
	}
	l.liveness.admitTicks = 0
	return o.err()
}

// congested reports whether too much data is in flight or the group is making no progress.
func (o *Owner) congested() bool {
	l := o.log
	return o.unaccepted > l.cfg.MaxUnaccepted || l.unapplied > l.maxUnapplied() || l.core.Undecided() >= stallTicks ||
		l.applier.Backlogged()
}

// Append writes the record's payload frame to the journal, after which the record survives a
// process crash. Calls must be serialized and in seq order. It takes over one reference to the
// record's Buffer.
func (o *Owner) Append(r *record.Record, span telemetry.SpanRef) error {
	return o.AppendAndPublish(r, span, func(queue func()) { queue() })
}

// AppendAndPublish is like Append. Once the frame is written, it calls publish without holding a
// lock. publish must call queue, before which the record cannot be committed or applied.
func (o *Owner) AppendAndPublish(r *record.Record, span telemetry.SpanRef, publish func(queue func())) error {
	l := o.log
	from, err := o.beginAppend()
	if err != nil {
		return err
	}
	it, err := l.writer.sealAndWrite(r)
	if err != nil {
		l.mu.Lock()
		defer l.unlock()
		o.endAppend()
		if errors.As(err, new(*journal.FailedError)) || errors.As(err, new(storeError)) {
			l.fail(err)
		}
		return err
	}
	it.lsn, it.span, it.since = from, span, telemetry.Now()
	var much, sendNow bool
	publish(func() {
		l.mu.Lock()
		defer l.unlock()
		o.endAppend()
		l.Throttle.charge(it.Size())
		l.core.AppendToBatch(o.track(it))
		if l.IsLarge(r.DataBytes()) {
			o.bulk.appendedLarge(largeWrite{r.Name.Seq, it.Size()}, o.unaccepted, it.since)
		} else {
			o.bulk.smallChanges = true
		}
		much = o.unaccepted > l.cfg.MaxUnaccepted/4
		sendNow = !l.core.Alone() && l.IsLarge(r.DataBytes())
	})
	if sendNow { // so that the peers receive a large record while the previous one is being synced
		l.Step((*consensus.Core).EndBatch)
	}
	r.Buffer.Release()
	l.cfg.Disk.RequestCommit(much)
	return nil
}

// endAppend releases the pin of beginAppend.
func (o *Owner) endAppend() {
	o.appending = 0
	if o.supersededByNewerEpoch() || o.log.replica.Err() != nil {
		o.log.changed.Broadcast() // wake StillToApply and LastRecord, which wait for this append
	}
}

// beginAppend pins the current end of the journal against checkpoints. It acquires the log's lock.
func (o *Owner) beginAppend() (journal.LSN, error) {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := o.err(); err != nil {
		return 0, err
	}
	if l.replica.Closing() { // not expected: the FUSE session ends before the log closes
		return 0, ErrClosed
	}
	o.appending = l.cfg.Journal.End()
	return o.appending, nil
}

// propose queues a record for Raft, after its payload frame has been written.
func (o *Owner) propose(it *Item) { o.log.core.Append(o.track(it)) }

// track adds one of the owner's records to the table and the byte counters, and returns its entry.
func (o *Owner) track(it *Item) consensus.Entry {
	l := o.log
	l.Rest.wake()
	it = l.table.put(it)
	it.own = true
	o.unaccepted += it.Size()
	l.unapplied += it.Size()
	return consensus.Entry{Kind: it.Record.Kind, Name: it.Record.Name}
}

// withdraw removes a record from the owner's byte counters, because this log will not commit it as
// the owner's.
func (o *Owner) withdraw(it *Item) {
	if it.own {
		it.own = false
		o.unaccepted -= it.Size()
		o.log.unapplied -= it.Size()
	}
}

// Unaccepted returns the number of records that are waiting to be accepted.
func (o *Owner) Unaccepted() int {
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	n, _ := o.log.core.Unaccepted()
	return n
}

// active reports whether this process owns the volume, or is about to.
func (o *Owner) active() bool { return o.fenced == nil && (o.name.Epoch != 0 || o.unaccepted > 0) }

// err returns the error that stopped the owner: a replica failure or ErrFenced.
func (o *Owner) err() error {
	if err := o.log.replica.Err(); err != nil {
		return err
	}
	return o.fenced
}
