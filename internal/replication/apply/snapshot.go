package apply

import (
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

// ErrPassed means that the store has already applied entries after the requested index.
var ErrPassed = errors.New("the replica has already applied entries after the index that was requested")

// snapshotRequest is a pending request for a store snapshot at an index.
type snapshotRequest struct {
	index record.Index
	taken chan snapshotResult
}

type snapshotResult struct {
	snapshot *store.Snapshot
	err      error
}

// SnapshotAt waits until an index is applied and returns a read-only view of the store at that
// index. It returns ErrPassed if the store is already past the index. The caller must hold the
// store (see local.Replica.Hold).
func (a *Loop) SnapshotAt(ctx context.Context, index record.Index) (*store.Snapshot, error) {
	request := snapshotRequest{index, make(chan snapshotResult, 1)}
	a.mu.Lock()
	ahead := index > max(a.replica.Applied(), a.applyingTo)
	if ahead {
		a.snapshots = append(a.snapshots, request)
	}
	a.mu.Unlock()
	if !ahead {
		return a.snapshotIfAt(index)
	}
	select {
	case r := <-request.taken:
		return r.snapshot, r.err
	case <-ctx.Done():
	}
	if !a.withdraw(request) { // the snapshot is already being taken and must be closed
		if r := <-request.taken; r.err == nil {
			return nil, errors.Join(ctx.Err(), r.snapshot.Close())
		}
	}
	return nil, ctx.Err()
}

func (a *Loop) snapshotIfAt(index record.Index) (*store.Snapshot, error) {
	if a.replica.Applied() != index {
		return nil, ErrPassed
	}
	s, err := a.replica.Store().Snapshot()
	if err == nil && s.Position().Index != index {
		return nil, errors.Join(ErrPassed, s.Close())
	}
	return s, err
}

// withdraw cancels a request. It returns false if the request is already being served.
func (a *Loop) withdraw(request snapshotRequest) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.Index(a.snapshots, request)
	if i >= 0 {
		a.snapshots = slices.Delete(a.snapshots, i, i+1)
	}
	return i >= 0
}

// applyWithSnapshots applies records to the store, and stops at each requested index to take a
// snapshot.
func (a *Loop) applyWithSnapshots(items []recordlog.Item) error {
	for len(items) > 0 {
		n, due := a.nextSnapshot(items)
		err := a.replica.Store().Apply(entries(items[:n]))
		for _, r := range due {
			result := snapshotResult{err: err}
			if err == nil {
				result.snapshot, result.err = a.replica.Store().Snapshot()
			}
			r.taken <- result
		}
		if err != nil {
			return err
		}
		items = items[n:]
	}
	return nil
}

// nextSnapshot returns how many items can be applied before the next requested snapshot, and the
// requests that are due at that point.
func (a *Loop) nextSnapshot(items []recordlog.Item) (n int, due []snapshotRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	n = len(items)
	for _, r := range a.snapshots {
		if r.index >= items[0].Index && r.index <= items[n-1].Index {
			n = int(r.index-items[0].Index) + 1
		}
	}
	a.applyingTo = items[n-1].Index
	a.snapshots = slices.DeleteFunc(a.snapshots, func(r snapshotRequest) bool {
		if r.index == a.applyingTo {
			due = append(due, r)
		}
		return r.index == a.applyingTo
	})
	return n, due
}
