package restore

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// The methods in this file move an existing store to another state of the same volume, and download only
// what differs.

// Reinstall is like Install for a store that holds any state of the volume, but replays no log. See
// store.Reuse for verify.
func (s *Snapshot) Reinstall(ctx context.Context, cfg store.Config, index record.Index, verify bool) (store.Checkpoint, error) {
	pages := &pages{ctx: ctx, s: s, readers: map[pack.ID]*pack.Reader{}}
	reuse := store.Reuse{Verify: verify, Seals: func(w store.Want) ([]record.Seal, error) { return s.Seals(ctx, w) }}
	return s.base(index), store.Reinstall(cfg, s.base(index), func() (key, value []byte, err error) {
		key, value, err = pages.next()
		return key, value, cmp.Or(ctx.Err(), err)
	}, reuse)
}

// Seals returns the names and checksums of those wanted blocks that the stored snapshot has.
func (s *Snapshot) Seals(ctx context.Context, w store.Want) (seals []record.Seal, _ error) {
	pieces, err := s.Locate(ctx, w)
	for _, p := range pieces {
		for _, name := range p.Names {
			if p.Blocks.Has(name.Block) {
				seals = append(seals, name)
			}
		}
	}
	return seals, err
}

// Continue applies the rest of the log to a store that has the snapshot's base and a part of its log. cfg is
// the store's configuration.
func (s *Snapshot) Continue(ctx context.Context, cfg store.Config, to *store.Store) (err error) {
	rest := s.Sibling(s.Manifest)
	done := to.Position().Acceptance.Last
	if rest.log, rest.Records = s.log, s.Position.Seq-done; rest.Records == 0 {
		return nil
	}
	if rest.log.First, err = s.log.firstAfter(ctx, s.log.End-1, func(s pack.Summary) bool { return s.Last <= done }); err != nil {
		return err
	}
	return rest.records(ctx, cfg.Keys, (&replayer{cfg: cfg, to: to}).apply)
}

// sparseRequests is the number of concurrent requests of FillSparse.
const sparseRequests = 8

// FillSparse is like Fill. If most blocks are present, it downloads only the absent ones instead of whole
// packs, and stops at the first error.
func (s *Snapshot) FillSparse(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	if p, err := to.Filler.Progress(ctx); err != nil {
		return err
	} else if p.AbsentBytes > p.Bytes/2 {
		return s.Fill(ctx, to, keys, save)
	}
	s.SaltsFrom(to)
	for after := store.Cursor(nil); ; {
		wants, next, err := to.Filler.Missing(ctx, after, 8*sparseRequests)
		var requests errgroup.Group
		requests.SetLimit(sparseRequests)
		for _, w := range wants {
			requests.Go(func() error { return s.fillChunk(ctx, to, keys, w) })
		}
		if err = errors.Join(err, requests.Wait()); err == nil && to.Counts().UnsavedBytes >= unsaved {
			err = save()
		}
		if after = next; err != nil {
			return err
		} else if after == nil {
			_, err = to.Filler.Progress(ctx) // marks the store as complete
			return errors.Join(err, save())
		}
	}
}

func (s *Snapshot) fillChunk(ctx context.Context, to *store.Store, keys *seal.Keys, w store.Want) error {
	pieces, err := s.Locate(ctx, w)
	for i := 0; i < len(pieces) && err == nil; i++ {
		err = s.Read(ctx, pieces[i], keys, func(c store.Content) error {
			c.Last = w.Last
			_, err := to.Filler.FillSealed(c)
			return err
		})
	}
	return err
}
