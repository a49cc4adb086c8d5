package recordlog

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recovery"
)

// placer avoids writing large content twice (docs/decisions/0009). It writes the content directly
// to an arena slot, and the journal frame only refers to that slot. This is safe for these reasons:
//
//  1. The blocks are fresh: no durable state refers to them, whether or not the record commits.
//  2. Disk.Sync syncs those slots and the journal, and only then does the frame count as synced.
//  3. Recovery verifies the content of all frames that no sync mark covers, and ends the log at the
//     first mismatch. A sync mark is a journal position that a later frame records as synced.
//  4. The content must therefore not change until a durable sync mark covers its frame.
//     Log.ProtectPlaced writes such a mark if the regular commits have not.
//
// The placer's methods do not need Log.mu.
type placer struct {
	replica *local.Replica
	least   int64 // Config.PlaceBytes
	// paused is set while the disk is slow, because placing waits for the disk and the journal does not.
	paused atomic.Bool

	syncing  sync.Mutex  // held during a sync of the arena; acquired before Log.mu
	unsynced atomic.Bool // content was placed since the last sync

	mu            sync.Mutex                    // acquired after Log.mu
	unmarked      map[record.BlobID]journal.LSN // end positions of frames that no sync mark may cover yet
	placedAt      map[record.BlobID]uint64      // last index that placed content in each blob
	stream        stream
	durableCommit uint64 // the commit index that is durable in the journal
}

// storeError is a failure of the store that stops the replica.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// IsLarge reports whether new content of the given size is placed directly in the arena.
func (l *Log) IsLarge(bytes int) bool { return l.placer.takes(bytes) }

func (p *placer) takes(bytes int) bool { return p.least >= 0 && int64(bytes) >= p.least }

// wants reports whether a write to fresh blocks is large, or continues a stream that has become large.
func (p *placer) wants(o *record.BlockOp) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.takes(len(o.Data)) {
		p.stream = stream{}
		return true
	}
	return p.takes(int(p.stream.add(o)))
}

// beginCommit records that a commit is about to sync the writes so far.
func (p *placer) beginCommit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stream.committed(p.least / 2)
}

// place writes the large new content of a record to the arena, and returns the placements for its
// payload frame.
func (p *placer) place(it *Item) (inFrame []journal.Placement, err error) {
	var placed []store.Placement
	for i := range it.Record.Ops {
		o := &it.Record.Ops[i]
		if !o.Fresh || !p.wants(o) || p.replica.ReplacingState() || p.paused.Load() {
			continue
		}
		slot, err := p.replica.Store().Filler.Place(o, it.Record.Buffer)
		// Set the flag after Place, or a concurrent sync could clear it without covering the
		// content. It must also be set before the frame is appended.
		p.unsynced.Store(true)
		if disk.IsNoSpace(err) {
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

// framed records the end position of the frame that refers to a record's placed content.
func (p *placer) framed(it *Item, end journal.LSN) {
	for _, pl := range it.Placed {
		p.mu.Lock()
		p.unmarked[it.Record.Ops[pl.Op].Blob] = end
		p.mu.Unlock()
	}
}

// numbered records the log index of a record that has placed content.
func (p *placer) numbered(it *Item) {
	for _, pl := range it.Placed {
		p.mu.Lock()
		p.placedAt[it.Record.Ops[pl.Op].Blob] = uint64(it.Index)
		p.mu.Unlock()
	}
}

// commitIsDurable records that a commit index is durable in the journal.
func (p *placer) commitIsDurable(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if index > p.durableCommit {
		p.durableCommit = index
		maps.DeleteFunc(p.placedAt, func(_ record.BlobID, at uint64) bool { return at <= index })
	}
}

// endangers reports whether applying items would change placed content that recovery may still
// read. If items is nil, it reports whether any such content exists.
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
			// Once the content is overwritten, a peer that is missing the record that placed it
			// needs a state transfer. That state must include the record, so its commit must be
			// durable first.
			uncommitted := hasPeers && p.placedAt[blob] > p.durableCommit
			if (unmarked || uncommitted) && !items[i].isPlaced(op) {
				return true
			}
		}
	}
	return items == nil && len(p.unmarked) > 0
}

// PlacedIsSynced reports whether SyncPlaced would return at once.
func (l *Log) PlacedIsSynced() bool {
	if !l.placer.syncing.TryLock() {
		return false
	}
	defer l.placer.syncing.Unlock()
	return !l.placer.unsynced.Load()
}

// SyncPlaced makes all content durable that was placed before the call. It waits for any concurrent
// sync to finish.
func (l *Log) SyncPlaced() error {
	l.placer.syncing.Lock()
	defer l.placer.syncing.Unlock()
	if !l.placer.unsynced.Swap(false) {
		return nil
	}
	if err := l.replica.Store().Filler.SyncPlaced(); err != nil {
		return l.Fail(err)
	}
	return nil
}

// ProtectPlaced returns once it is safe to apply items to the arena or, if items is nil, to change
// the arena in any way. Unless a durable sync mark covers a frame, recovery would mistake its
// overwritten content for content that never reached the disk. Later commits normally provide the
// mark; if the change comes sooner, ProtectPlaced writes one.
func (l *Log) ProtectPlaced(items []Item) error {
	if !l.placer.endangers(items, l.cfg.Journal.SyncMark(), l.Membership.recorded.Load()) {
		return nil
	}
	return l.writeSyncMark()
}

// writeSyncMark appends and syncs a frame whose sync mark covers everything that is synced now. It
// acquires the log's lock.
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

// MarkSynced is like writeSyncMark, for a caller that may run at any time and must not wait for disk
// space. It reports whether the mark is durable.
func (l *Log) MarkSynced() bool {
	l.mu.Lock()
	ready := l.core != nil && !l.replica.Stopped() && !l.replica.ReplacingState() && l.writer.noSpace == nil
	var err error
	if ready {
		_, err = l.cfg.Journal.AppendHardState(l.replica.Group, l.replica.ID, journal.HardState(l.core.Hard()))
	}
	l.mu.Unlock()
	if ready && err == nil {
		_, err = l.cfg.Disk.Sync()
	}
	if err != nil && !errors.Is(err, journal.ErrNoSpace) {
		_ = l.Fail(err)
	}
	return ready && err == nil
}

// appendHardState appends the current HardState to the journal. It acquires the log's lock, so that
// an older HardState never follows a newer one.
func (l *Log) appendHardState() (commit uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hard := journal.HardState(l.core.Hard())
	_, err = l.cfg.Journal.AppendHardState(l.replica.Group, l.replica.ID, hard)
	return hard.Commit, err
}

// syncHardState makes the appended HardState durable. The caller must not hold the log's lock.
func (l *Log) syncHardState(commit uint64) error {
	_, err := l.cfg.Disk.Sync()
	if err == nil {
		l.placer.commitIsDurable(commit)
	}
	return err
}
