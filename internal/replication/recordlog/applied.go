package recordlog

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/local"
)

// StillToApply revalidates a dequeued batch, because a state transfer may have completed since it
// was dequeued. It drops the items that the transferred state includes, and refreshes the others,
// whose placed content may have moved to the journal (see Restore.MoveContentToJournal).
func (l *Log) StillToApply(items []Item) []Item {
	l.mu.Lock()
	defer l.mu.Unlock()
	// If this batch fences the local owner, wait for any append in progress. That append could
	// otherwise place content in blocks that it considers fresh, but that the newer owner has
	// written.
	for l.Owner.supersededByNewerEpoch() && l.Owner.appending != 0 && l.replica.Err() == nil {
		l.changed.Wait()
	}
	left := items[:0]
	for _, it := range items {
		if it.Index <= l.installed {
			l.unapplied -= it.Size()
			it.release()
			continue
		}
		if now := l.table.current(&it); now != nil {
			l.unapplied += now.Size() - it.Size()
			now.retain()
			it.release()
			it = *now
		}
		left = append(left, it)
	}
	clear(items[len(left):])
	return left
}

// Applied reports that the store has applied items and is now at index. The log then compacts the
// entries that no peer needs. The data of items must not be used afterward.
func (l *Log) Applied(index record.Index, items []Item) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replica.SetApplied(index)
	for i := range items {
		l.unapplied -= items[i].Size()
		l.table.markApplied(&items[i])
		if r := items[i].Record; r != nil && r.Name.Epoch == l.Owner.name.Epoch && r.Name.Seq == l.Owner.applied+1 {
			l.Owner.applied++
		}
		items[i].release()
	}
	l.changed.Broadcast()

	keep := l.keptBytes()
	if l.table.bytes > laggingFactor*keep {
		l.forget(min(index, l.indexToFree(l.table.bytes-laggingFactor*keep*7/8)))
	}
	most := len(l.core.Entries())
	if l.table.bytes > keep {
		most /= 2
	}
	l.compact(func() { l.core.Compact(uint64(index), most) })
	l.memoryLimit() // returns the freed memory to the other logs
}

// indexToFree returns the index up to which the in-memory log must be compacted to free the given
// number of bytes.
func (l *Log) indexToFree(bytes int64) (index record.Index) {
	for _, e := range l.core.Entries() {
		if it := l.table.named(&e); it != nil {
			bytes -= it.memory()
		}
		if index = record.Index(e.Index); bytes <= 0 {
			break
		}
	}
	return index
}

// AwaitApplied blocks until all entries that are committed at the time of the call are applied.
func (l *Log) AwaitApplied(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.Wake)()
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.applier.ApplyNow()()
	for to := max(l.committed, l.liveness.decided); l.replica.Applied() < to; {
		if l.replica.Stopped() || ctx.Err() != nil {
			return errors.Join(local.ErrUnavailable, l.replica.Err(), ctx.Err())
		}
		l.changed.Wait()
	}
	return nil
}

// AwaitApplied blocks until the records of the current epoch up to seq are applied. It returns ENOSPC
// if a full disk prevents that.
func (o *Owner) AwaitApplied(ctx context.Context, seq record.Seq) error {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if o.applied >= seq {
		return nil
	}
	defer context.AfterFunc(ctx, l.Wake)()
	defer l.applier.ApplyNow()()
	l.cfg.Disk.RequestCommit(true)
	for ; o.applied < seq; l.changed.Wait() {
		switch {
		case o.err() != nil || ctx.Err() != nil:
			return errors.Join(o.err(), ctx.Err())
		case l.replica.Closing():
			return ErrClosed
		case l.replica.Stalled() || l.writer.noSpace != nil:
			return fmt.Errorf("apply the log: %w", syscall.ENOSPC)
		}
	}
	return nil
}

// shrinkTable tries to reduce the table to at most the given size, and reports whether it
// succeeded. It discards applied entries even if a follower still needs them. Otherwise a follower
// that is catching up could fill the table and deadlock the group: no new records would be stored,
// so nothing would be applied or compacted.
func (l *Log) shrinkTable(most int64) bool {
	// A witness may discard only the entries that the other members have checkpointed.
	if l.table.bytes > most && !l.replica.IsWitness() {
		l.forget(l.replica.Applied())
	}
	return l.table.bytes <= most
}

// forget drops the log in memory up to an index that is applied.
func (l *Log) forget(upTo record.Index) { l.compact(func() { l.core.Forget(uint64(upTo)) }) }

// compact calls shorten to compact the in-memory log, and then drops the records of the removed
// entries.
func (l *Log) compact(shorten func()) {
	base, term, entries := l.core.Base(), l.core.BaseTerm(), l.core.Entries()
	shorten()
	entries = entries[:l.core.Base()-base]
	l.Retained.evict(base, term, entries)
	l.table.dropApplied(entries, record.Index(l.core.Base()))
}

// LimitTable sets how many bytes of records the log holds in memory before it drops further records
// from peers.
func (l *Log) LimitTable(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.table.limit = bytes
}
