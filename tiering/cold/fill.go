package cold

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
)

const (
	fillRequests = 4 // concurrent requests
	fillBatch    = 8 // chunks per batch
	fillBytes    = fillBatch * record.ChunkSize
	fillYield    = time.Second // pause between batches while readers are waiting for the bucket
	// maxUnsaved is the number of bytes fetched between checkpoints. The seals of fetched blocks
	// stay in memory until the next checkpoint.
	maxUnsaved = 64 << 20
	// retryLostEvery is the longest delay between two passes that find data missing or corrupt.
	retryLostEvery = 30 * time.Second
)

var errNoSpace = errors.New("not enough free disk space: free some space, or set evictAbove in the volume's class")

// restoring reports whether a lazy restore still has blocks to download from the origin.
func (t *Tier) restoring(s *store.Store) bool { return t.origin.Load() != nil && !s.Filler.Complete() }

// Restoring reports whether the replica still depends on the snapshot that it was restored from.
func (t *Tier) Restoring() bool { return t.origin.Load() != nil }

// recalling reports whether blocks are evicted although the volume no longer has a limit.
func (t *Tier) recalling(s *store.Store) bool {
	return s.Counts().EvictedBytes > 0 && !t.evicts()
}

// mayDownload reports whether this replica is the one that downloads the origin.
func (t *Tier) mayDownload() bool { return t.cfg.MayDownload == nil || t.cfg.MayDownload() }

// runFill calls Fill until ctx is canceled.
func (t *Tier) runFill(ctx context.Context) {
	lost := backoff.Exponential{First: retryEvery, Max: retryLostEvery}
	for {
		waits := t.Restoring() && !t.mayDownload()
		err, pause := t.Fill(ctx), retryEvery
		t.warn(ctx, "background download from the bucket failed, retrying", err)
		if isLost(err) {
			pause = lost.Next()
		} else if waits {
			pause = checkEvery // the replica may become the leader
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// Fill makes one background pass that downloads the absent blocks of a lazy restore, or the evicted
// blocks of a volume that no longer has a limit.
func (t *Tier) Fill(ctx context.Context) error {
	return t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		if t.restoring(s) && !t.mayDownload() || !t.restoring(s) && !t.recalling(s) {
			return nil
		}
		defer t.Wake()
		return t.cfg.Observe(ctx, "fill", func(ctx context.Context) error {
			if t.restoring(s) {
				return t.restore(ctx, s)
			}
			return t.fillAll(ctx, s, s.Evictor.Evicted, func() bool { return true })
		})
	})
}

func (t *Tier) restore(ctx context.Context, s *store.Store) error {
	o := t.origin.Load()
	if err := t.countAbsent(ctx, s); err != nil || o == nil {
		return err
	}
	from, err := o.open(ctx, s)
	if err == nil {
		from.Warm(ctx)
		err = t.fillAll(ctx, s, s.Filler.Missing, t.mayDownload)
	}
	if err != nil {
		t.recordDownload(ctx, nil, err)
		return err
	}
	t.meter.reset()
	return t.countAbsent(ctx, s)
}

// recordDownload passes the result of a background download to the meter, unless it was canceled.
func (t *Tier) recordDownload(ctx context.Context, w *store.Want, err error) {
	if ctx.Err() == nil {
		t.meter.record(w, err)
	}
}

// countAbsent updates t.absent. As a side effect, the store marks itself complete if no blocks are
// absent.
func (t *Tier) countAbsent(ctx context.Context, s *store.Store) error {
	filled := s.Counts().FilledBytes
	p, err := s.Filler.Progress(ctx)
	if err == nil {
		t.absent.Store(p.AbsentBytes + filled)
		t.meter.total.Store(p.Bytes)
	}
	return err
}

type lister func(context.Context, store.Cursor, int) ([]store.Want, store.Cursor, error)

// each calls visit for every listed chunk. It lists in pages, so no store iterator is open during a
// visit.
func (list lister) each(ctx context.Context, visit func(store.Want) error) error {
	for after := store.Cursor(nil); ; {
		page, next, err := list(ctx, after, 1024)
		for i := 0; i < len(page) && err == nil; i++ {
			err = visit(page[i])
		}
		if after = next; err != nil || after == nil {
			return err
		}
	}
}

// fillAll downloads the listed chunks while proceed returns true. It continues after a chunk is lost,
// so that one corrupt pack does not block the others, but ends if the bucket is unavailable.
func (t *Tier) fillAll(ctx context.Context, s *store.Store, list lister, proceed func() bool) error {
	var requests errgroup.Group
	var outage atomic.Bool
	requests.SetLimit(fillRequests)
	for after := store.Cursor(nil); ; {
		backoff.Sleep(ctx, t.yield-time.Since(time.Unix(0, t.demanded.Load())))
		t.throttle(ctx)
		wants, next, err := list(ctx, after, fillBatch)
		if err == nil && len(wants) > 0 && t.cfg.Replica.DiskRoom() < fillBytes && !t.MakeRoom(ctx, fillBytes) {
			err = errNoSpace
		}
		if err != nil {
			return errors.Join(err, requests.Wait())
		}
		for _, w := range append(wants, t.meter.dueForRetry()...) {
			requests.Go(func() error {
				err := t.download(ctx, s, chunkID{w.Ino, w.Chunk}, w.Blocks, false)
				if t.recordDownload(ctx, &w, err); isOutage(err) {
					outage.Store(true)
				}
				return err
			})
		}
		if after = next; after == nil || outage.Load() || !proceed() {
			return errors.Join(requests.Wait(), t.cfg.Replica.Checkpoint(ctx))
		}
	}
}
