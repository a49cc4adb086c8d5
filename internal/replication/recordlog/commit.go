package recordlog

import (
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/telemetry"
)

// Receive processes a frame from a peer. It retains buffer, which holds body, or takes ownership of body
// if buffer is nil. unsynced reports that a commit must sync the journal before the peer gets its
// response.
func (l *Log) Receive(kind uint8, from uint64, body []byte, buffer *sharedbuf.Buffer) (unsynced bool, err error) {
	if l.Alone() {
		return false, fmt.Errorf("%w: this replica has no peers", wire.ErrMessage)
	}
	if kind == wire.FrameReport {
		return false, l.Membership.receiveReport(from, body)
	}
	m, payloads, err := l.decoder.Decode(kind, from, body)
	if err != nil {
		return false, err
	}
	if l.replica.IsWitness() {
		// A witness keeps its items after it has dropped their bytes, so it leaves the memory to the
		// garbage collector.
		buffer.Retain()
		buffer = nil
	}
	items := received(payloads, buffer, l.replica.IsWitness())

	l.mu.Lock()
	defer l.unlock()
	if l.replica.Stopped() {
		return false, nil
	}
	l.Membership.planner.Heard(from, l.ticks)
	l.Rest.observe(m)
	if len(items) > 0 && m.Raft != nil && l.Room.refuses(m.Raft) {
		return false, nil
	}
	if len(items) > 0 && l.overloaded() {
		return false, nil // this replica is overloaded; the sender retransmits the records
	}
	l.table.putAll(items)
	if m.Raft != nil {
		if l.Restore.neededFor(m.Raft) {
			l.Restore.Request()
			return false, nil
		}
		l.spans.responded(m.Raft, l.committed)
		l.liveness.observe(m.Raft)
		l.Room.observe(m.Raft)
		l.Throttle.observe(m.Raft)
		l.sender.acknowledged(m.Raft)
	}
	_ = l.core.Step(m) // a stale message is ignored
	// A leader's earlier writes belong to a commit that is running or scheduled.
	covered := 0
	if l.core.Leads() {
		covered = len(l.writer.unsynced)
	}
	l.process()
	return len(l.writer.unsynced) > covered, nil
}

// Propose assigns indexes to all new records and sends them to the peers, before the local journal
// is synced. It returns false if there is nothing to sync.
func (l *Log) Propose() (unsynced bool) {
	l.mu.Lock()
	defer l.unlock()
	if l.core == nil || l.replica.Err() != nil {
		return false
	}
	l.placer.beginCommit()
	l.core.EndBatch()
	l.process()
	return len(l.writer.unsynced) > 0
}

// Synced reports that the journal is durable up to lsn, after a sync that ran from start to end.
func (l *Log) Synced(lsn journal.LSN, start, end int64) {
	l.mu.Lock()
	defer l.unlock()
	l.spans.synced(start, end, l.core.Alone())
	l.liveness.syncedLocally(time.Duration(end - start))
	n, unsynced := 0, l.writer.unsynced
	for ; n < len(unsynced) && unsynced[n].end <= lsn; n++ {
		if h := unsynced[n].write.Hard; h != nil {
			l.placer.commitIsDurable(h.Commit)
		}
		responses := l.core.Wrote(unsynced[n].write)
		addSyncTimes(responses, unsynced[n].since, start, end)
		l.sender.send(responses)
	}
	l.writer.unsynced = slices.Delete(unsynced, 0, n)
	if n > 0 {
		l.process()
	}
}

// process handles Raft's pending output: it sends messages, enqueues committed entries and writes
// to the journal.
func (l *Log) process() {
	before := l.Membership.announcement()
	for again := true; again && l.replica.Err() == nil; {
		out, err := l.core.Ready()
		if err != nil {
			l.fail(err)
			return
		}
		l.sender.send(out.Messages)
		l.takeCommitted(out.Committed)
		again = l.writer.write(out.Writes)
	}
	if l.Membership.announcement() != before {
		l.Membership.announce()
	}
	if s := l.replica.Store(); s != nil && !l.core.Alone() {
		s.SetReplaceable(!l.replica.IsOnlyMember(l.core.Members()))
	}
	l.liveness.acknowledgeDecided()
	l.spans.watchGroup(l.core)
	l.Owner.checkFence()
	l.late.schedule()
	l.changed.Broadcast()
}

// requestSync requests a background commit if process has left unsynced writes.
func (l *Log) requestSync() {
	if len(l.writer.unsynced) > 0 {
		l.cfg.Disk.RequestCommit(true)
	}
}

// takeCommitted wakes the waiters of newly committed records, and passes the records to the
// applier.
func (l *Log) takeCommitted(done []consensus.Committed) {
	items, own, err := l.itemsOf(done)
	if err != nil {
		l.fail(err)
		return
	}
	l.taken = items
	defer clear(items) // the applier has copied the items; do not keep the records alive
	_, l.acceptance = l.core.Delivered()
	l.Owner.dropRecovered(l.acceptance)
	if len(items) == 0 {
		return
	}
	l.committed = items[len(items)-1].Index
	l.Owner.unaccepted -= own.bytes
	l.Owner.bulk.accepted(own.last, telemetry.Now())
	l.Owner.wakeReached()
	l.spans.committed(items, own, l.core.Alone())
	if l.replica.IsWitness() { // a witness has no store to apply records to
		l.replica.SetApplied(l.committed)
		l.unapplied = 0
		return
	}
	l.applier.Enqueue(items)
}

// accepted summarizes the local owner's records that were accepted in one commit.
type accepted struct {
	first, last record.Seq
	bytes       int64
	since       int64 // time at which the first record was appended
}

// itemsOf looks up the records of committed entries in the table.
func (l *Log) itemsOf(done []consensus.Committed) (items []Item, own accepted, err error) {
	items = l.taken[:0]
	for _, c := range done {
		if record.Index(c.Index) <= l.installed {
			continue
		}
		var it Item
		if c.Record {
			have := l.table.records[c.Name]
			if have == nil {
				err = fmt.Errorf("record %v is committed at index %d, but its payload is missing", c.Name, c.Index)
				return nil, own, err
			}
			it = *have
			it.retain() // until Applied
			if c.Accepted {
				l.Owner.dropRecovered(record.Acceptance{Epoch: c.Name.Epoch, Incarnation: c.Name.Incarnation, Last: c.Name.Seq})
			}
			if have.own && c.Accepted {
				have.own = false
				if own.bytes == 0 {
					own.first, own.since = c.Name.Seq, it.since
				}
				own.last, own.bytes = c.Name.Seq, own.bytes+it.Size()
			} else {
				l.unapplied += it.Size()
			}
		}
		it.Index = record.Index(c.Index)
		l.Throttle.committed += it.Size()
		items = append(items, it)
		if l.cfg.OnCommit != nil {
			l.cfg.OnCommit(it.Index, c.Term, it.Record)
		}
	}
	return items, own, nil
}
