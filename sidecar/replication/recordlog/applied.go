package recordlog

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/replication/local"
)

// StillToApply looks again at a batch, because the state of a peer may have come while it was on its way to
// the store. What that has brought is left out. The rest is taken as it is now: content that was in the arena
// alone is in the journal since (Restore.MoveContentToJournal).
func (l *Log) StillToApply(items []Item) []Item {
	l.mu.Lock()
	defer l.mu.Unlock()
	// An owner that is fenced by what is in the batch may be about to place content that it takes for fresh,
	// and that a newer owner has written.
	for l.Owner.supersededByNewerEpoch() && l.Owner.appending != 0 && l.replica.Err() == nil {
		l.changed.Wait()
	}
	left := items[:0]
	for _, it := range items {
		if it.Index <= l.installed {
			l.unapplied -= it.Size()
			continue
		}
		if now := l.table.current(&it); now != nil {
			l.unapplied += now.Size() - it.Size()
			it = *now
		}
		left = append(left, it)
	}
	clear(items[len(left):])
	return left
}

// Applied says that the store has these items and is at an index. The log forgets what no peer needs any
// more.
func (l *Log) Applied(index record.Index, items []Item) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replica.SetApplied(index)
	for i := range items {
		l.unapplied -= items[i].Size()
		l.table.markApplied(&items[i])
	}
	l.changed.Broadcast()

	keep := l.replica.Peers.LogBytes
	if l.table.bytes > laggingFactor*keep {
		l.forget(min(index, l.indexToFree(l.table.bytes-laggingFactor*keep*7/8)))
	}
	most := len(l.core.Entries())
	if l.table.bytes > keep {
		most /= 2
	}
	l.compact(func() { l.core.Compact(uint64(index), most) })
}

// indexToFree returns the index up to which the log in memory has at least so many bytes of records.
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

// AwaitApplied returns when everything that is committed now is applied.
func (l *Log) AwaitApplied(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.Wake)()
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.applier.ApplyNow()()
	for to := l.committed; l.replica.Applied() < to; {
		if l.replica.Stopped() || ctx.Err() != nil {
			return errors.Join(local.ErrUnavailable, l.replica.Err(), ctx.Err())
		}
		l.changed.Wait()
	}
	return nil
}

// shrinkTable tells whether the table has at most so many bytes. To that end it forgets what is applied,
// whoever lacks it. Otherwise a group of which one replica is being caught up would come to a table that
// takes nothing more; so nothing would be applied, and nothing ever forgotten.
func (l *Log) shrinkTable(most int64) bool {
	if l.table.bytes > most && !l.replica.IsWitness() { // what a witness forgets is up to the others
		l.forget(l.replica.Applied())
	}
	return l.table.bytes <= most
}

// forget drops the log in memory up to an index that is applied.
func (l *Log) forget(upTo record.Index) { l.compact(func() { l.core.Forget(uint64(upTo)) }) }

// compact drops the records of the entries that shorten takes out of the log in memory.
func (l *Log) compact(shorten func()) {
	base, term, entries := l.core.Base(), l.core.BaseTerm(), l.core.Entries()
	shorten()
	entries = entries[:l.core.Base()-base]
	l.Retained.evict(base, term, entries)
	l.table.dropApplied(entries, record.Index(l.core.Base()))
}

// LimitTable sets how many bytes of records the log takes from others before it has applied them.
func (l *Log) LimitTable(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.table.limit = bytes
}
