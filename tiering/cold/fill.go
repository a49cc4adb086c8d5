package cold

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

const (
	fillRequests = 4 // are made at once
	fillBatch    = 8 // chunks
	fillBytes    = fillBatch * record.ChunkSize
	fillYield    = time.Second // between two batches while readers wait for the bucket
	// maxUnsaved bytes are fetched between two checkpoints: their seals are in memory until then.
	maxUnsaved = 64 << 20
)

var errNoSpace = errors.New("not enough free disk space: free some space, or set evictAbove in the volume's class")

// restoring tells whether the origin has content that was never here.
func (t *Tier) restoring(s *store.Store) bool { return t.origin.Load() != nil && !s.Complete() }

// recalling tells whether content is evicted, and none shall be.
func (t *Tier) recalling(s *store.Store) bool {
	return s.Counts().EvictedBytes > 0 && t.cfg.Limit() == 0
}

// Fill goes once through what is to come here although nobody has asked for it.
func (t *Tier) Fill(ctx context.Context) error {
	return t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		if !t.restoring(s) && !t.recalling(s) {
			return nil
		}
		defer t.Wake()
		return t.cfg.Observe(ctx, "fill", func(ctx context.Context) error {
			if t.restoring(s) {
				return t.restore(ctx, s)
			}
			return t.fillAll(ctx, s, s.Evicted)
		})
	})
}

func (t *Tier) restore(ctx context.Context, s *store.Store) error {
	o := t.origin.Load()
	if err := t.countAbsent(ctx, s); err != nil || o == nil {
		return err
	}
	from, err := o.open(ctx, s)
	if err != nil {
		return err
	}
	from.Warm(ctx)
	if err := t.fillAll(ctx, s, s.Missing); err != nil {
		return err
	}
	return t.countAbsent(ctx, s)
}

// countAbsent also makes the store complete, if it is.
func (t *Tier) countAbsent(ctx context.Context, s *store.Store) error {
	filled := s.Counts().FilledBytes
	p, err := s.Progress(ctx)
	t.absent.Store(p.AbsentBytes + filled)
	return err
}

type lister func(context.Context, store.Cursor, int) ([]store.Want, store.Cursor, error)

// each visits all that is listed, without an iterator of the store open meanwhile.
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

// fillAll goes on behind a chunk that fails: one damaged pack must not keep the others away.
func (t *Tier) fillAll(ctx context.Context, s *store.Store, list lister) error {
	var requests errgroup.Group
	requests.SetLimit(fillRequests)
	for after := store.Cursor(nil); ; {
		sleep(ctx, t.yield-time.Since(time.Unix(0, t.demanded.Load())))
		t.throttle(ctx)
		wants, next, err := list(ctx, after, fillBatch)
		if err == nil && len(wants) > 0 && t.cfg.Replica.DiskRoom() < fillBytes && !t.MakeRoom(ctx, fillBytes) {
			err = errNoSpace
		}
		if err != nil {
			return errors.Join(err, requests.Wait())
		}
		for _, w := range wants {
			requests.Go(func() error { return t.download(ctx, s, chunkID{w.Ino, w.Chunk}, w.Blocks, false) })
		}
		if after = next; after == nil {
			return errors.Join(requests.Wait(), t.cfg.Replica.Checkpoint(ctx))
		}
	}
}
