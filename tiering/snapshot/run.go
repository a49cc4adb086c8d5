package snapshot

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

const (
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
	guardEvery = 250 * time.Millisecond

	// SharePercent is the percentage of the disk that a replica's frozen states may use before
	// scheduled snapshots are aborted.
	SharePercent = 20
	// minFreeBytes is the free space below which any queued snapshot may be aborted. On a small
	// disk the threshold is 1% of the disk. The margin is needed because other processes also write
	// to the disk.
	minFreeBytes = 64 << 20
)

// Run uploads queued snapshots and keeps frozen states from filling the disk, until ctx is
// canceled.
func (q *Queue) Run(ctx context.Context) {
	defer close(q.ended)
	var guard sync.WaitGroup
	defer guard.Wait()
	guard.Go(func() {
		for q.pause(ctx, q.alert, guardEvery) {
			q.Guard(ctx)
		}
	})
	for retry := time.Duration(0); q.pause(ctx, q.wake, retry); {
		err := q.Next(ctx)
		if err == nil || ctx.Err() != nil || len(q.Waiting()) == 0 {
			retry = 0
			continue
		}
		retry = min(max(2*retry, firstRetry), lastRetry)
		q.cfg.Upload.Logger.Warn("snapshot upload failed, retrying", "err", err)
	}
}

// pause waits for a signal, but no longer than d if snapshots are queued. It returns false if ctx
// is canceled.
func (q *Queue) pause(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	var due <-chan time.Time
	if len(q.Waiting()) > 0 {
		due = time.After(d)
	}
	select {
	case <-ctx.Done():
	case <-signal:
	case <-due:
	}
	return ctx.Err() == nil
}

func (q *Queue) signal() {
	for _, c := range []chan struct{}{q.wake, q.alert} {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// Guard aborts one frozen state if frozen states exceed SharePercent of the disk or the disk is
// nearly full.
func (q *Queue) Guard(ctx context.Context) {
	// An error can be ignored, because a write that runs out of space also drops frozen states.
	_ = q.withStore(ctx, func(_ context.Context, s *store.Store) error {
		usage, err := q.cfg.Upload.FS.GetDiskUsage(s.Dir())
		if err != nil {
			return err
		}
		defer q.refresh(s)
		percent, all := int64(usage.TotalBytes/100), s.Freezer.Frozen()
		scheduled := slices.IndexFunc(all, func(f *store.Frozen) bool { return f.Expendable && f.Bytes() > 0 })
		freesSpace := q.cfg.Cold != nil && q.cfg.Cold.Evicts() // completing this upload lets eviction free space
		switch {
		case scheduled >= 0 && s.Freezer.FrozenBytes() > SharePercent*percent:
			all[scheduled].Abort(fmt.Errorf("snapshots waiting for upload use more than %d %% of the disk",
				SharePercent))
		case s.Stalled() || !freesSpace && !s.Reclaimer.Freed() && q.cfg.Replica.DiskRoom() < min(minFreeBytes, percent):
			s.Freezer.YieldFrozen()
		}
		return nil
	})
}
