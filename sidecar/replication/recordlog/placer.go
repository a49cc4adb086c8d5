package recordlog

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/journal"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/recovery"
)

// placer writes large content once (docs/decisions/0009): into a slot of the arena, which the journal's frame
// names. What makes that safe:
//
//  1. The blocks are fresh: nothing durable refers to them, whatever becomes of the record.
//  2. Disk.Sync syncs the arena before the journal, and the frame counts as synced only then.
//  3. Recovery reads the content of frames that no sync mark covers, and ends the log at the first that is
//     not what was written.
//  4. So nobody may change that content before a durable sync mark covers its frame: Log.ProtectPlaced writes
//     one, where the usual commits have not.
//
// Its methods do not need Log.mu.
type placer struct {
	replica *local.Replica
	least   int64 // Config.PlaceBytes

	syncing  sync.Mutex  // held over a sync of the arena; above Log.mu
	unsynced atomic.Bool // content was placed since

	mu            sync.Mutex                    // below Log.mu
	unmarked      map[record.BlobID]journal.LSN // ends of frames that a sync mark may not cover yet
	placedAt      map[record.BlobID]uint64      // the newest index that has placed content there
	durableCommit uint64                        // the commit index that the journal has durably
}

// storeError is a failure of the store that stops the replica.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// IsLarge tells whether new content of that size is written once.
func (l *Log) IsLarge(bytes int) bool { return l.placer.takes(bytes) }

func (p *placer) takes(bytes int) bool { return p.least >= 0 && int64(bytes) >= p.least }

// place puts the large new content of a record into the arena, and returns what its frame says of that.
func (p *placer) place(it *Item) (inFrame []journal.Placement, err error) {
	var placed []store.Placement
	for i := range it.Record.Ops {
		o := &it.Record.Ops[i]
		if !o.Fresh || !p.takes(len(o.Data)) || p.replica.ReplacingState() {
			continue
		}
		slot, err := p.replica.Store().Place(o)
		// Not before Place: a sync that comes between would take the flag and not the content. And not after
		// the frame.
		p.unsynced.Store(true)
		if local.IsNoSpace(err) {
			return nil, noSpace(err)
		}
		if err != nil {
			return nil, storeError{err}
		}
		placed = append(placed, store.Placement{Op: i, Slot: slot})
		inFrame = append(inFrame, journal.Placement{
			Slot: slot, First: o.First, Count: o.Count, Op: uint32(i), Sum: recovery.Sum(o.Seals)})
	}
	it.Placed = placed
	return inFrame, nil
}

// framed notes where the frame ends that names a record's content.
func (p *placer) framed(it *Item, end journal.LSN) {
	for _, pl := range it.Placed {
		p.mu.Lock()
		p.unmarked[it.Record.Ops[pl.Op].Blob] = end
		p.mu.Unlock()
	}
}

// numbered notes the index of that record.
func (p *placer) numbered(it *Item) {
	for _, pl := range it.Placed {
		p.mu.Lock()
		p.placedAt[it.Record.Ops[pl.Op].Blob] = uint64(it.Index)
		p.mu.Unlock()
	}
}

// commitIsDurable notes that the journal has a commit index durably.
func (p *placer) commitIsDurable(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if index > p.durableCommit {
		p.durableCommit = index
		maps.DeleteFunc(p.placedAt, func(_ record.BlobID, at uint64) bool { return at <= index })
	}
}

// endangers tells whether items, or anything if they are nil, would change content that recovery still reads.
func (p *placer) endangers(items []Item, syncMark journal.LSN, hasPeers bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.unmarked, func(_ record.BlobID, end journal.LSN) bool { return end <= syncMark })
	for i := range items {
		if items[i].Record == nil {
			continue
		}
		for op := range items[i].Record.Ops {
			blob := items[i].Record.Ops[op].Blob
			_, unmarked := p.unmarked[blob]
			// A peer that lacks the record that placed it gets a copy of the state then, which must be known
			// to have it.
			uncommitted := hasPeers && p.placedAt[blob] > p.durableCommit
			if (unmarked || uncommitted) && !items[i].isPlaced(op) {
				return true
			}
		}
	}
	return items == nil && len(p.unmarked) > 0
}

// SyncPlaced makes content durable that was placed before the call. Who comes while another syncs waits for
// it.
func (l *Log) SyncPlaced() error {
	l.placer.syncing.Lock()
	defer l.placer.syncing.Unlock()
	if !l.placer.unsynced.Swap(false) {
		return nil
	}
	if err := l.replica.Store().SyncPlaced(); err != nil {
		return l.Fail(err)
	}
	return nil
}

// ProtectPlaced returns when items may change what the arena holds; with nil, when anything may. Recovery
// would take content that was placed, and changed since, for never written, unless a durable sync mark covers
// its frame. The frames of a few commits later have that mark; where a change comes sooner, one is written.
func (l *Log) ProtectPlaced(items []Item) error {
	if !l.placer.endangers(items, l.cfg.Journal.SyncMark(), l.Membership.recorded.Load()) {
		return nil
	}
	return l.writeSyncMark()
}

// writeSyncMark has a durable frame say what is synced now. It takes the lock.
func (l *Log) writeSyncMark() error {
	var commit uint64
	err := l.replica.RetryWhileFull(func() (err error) {
		commit, err = l.appendHardState()
		return err
	})
	if err != nil {
		return err
	}
	return l.syncHardState(commit)
}

// appendHardState writes the newest HardState. It takes the lock, so that none comes after a newer one.
func (l *Log) appendHardState() (commit uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hard := journal.HardState(l.core.Hard())
	_, err = l.cfg.Journal.AppendHardState(l.replica.Group, l.replica.ID, hard)
	return hard.Commit, err
}

// syncHardState makes it durable. The lock is not held.
func (l *Log) syncHardState(commit uint64) error {
	_, err := l.cfg.Disk.Sync()
	if err == nil {
		l.placer.commitIsDurable(commit)
	}
	return err
}
