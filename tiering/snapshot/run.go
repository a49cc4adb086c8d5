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

	// SharePercent of a disk may be taken by a replica's frozen states before scheduled ones are given up.
	SharePercent = 20
	// scarce bytes of room, or a hundredth of a small disk, are left when any is given up: other processes
	// write there, too.
	minFreeBytes = 64 << 20
)

// Run uploads, and keeps frozen states from filling the disk, until the context ends.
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

// pause waits for a signal, and while snapshots wait no longer than d; false if the context has ended.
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

// Guard gives up one frozen state if they take more than their share, or the disk is nearly full.
func (q *Queue) Guard(ctx context.Context) {
	_ = q.withStore(ctx, func(_ context.Context, s *store.Store) error { // a write that finds no room acts, too
		usage, err := q.cfg.Upload.FS.GetDiskUsage(s.Dir())
		if err != nil {
			return err
		}
		defer q.refresh(s)
		percent, all := int64(usage.TotalBytes/100), s.Frozen()
		scheduled := slices.IndexFunc(all, func(f *store.Frozen) bool { return f.Expendable && f.Bytes() > 0 })
		freesSpace := q.cfg.Cold != nil && q.cfg.Cold.Evicts() // by this very upload
		switch {
		case scheduled >= 0 && s.FrozenBytes() > SharePercent*percent:
			all[scheduled].GiveUp(fmt.Errorf("snapshots waiting for upload use more than %d %% of the disk",
				SharePercent))
		case s.Stalled() || !freesSpace && !s.Freed() && q.cfg.Replica.DiskRoom() < min(minFreeBytes, percent):
			s.YieldFrozen()
		}
		return nil
	})
}
