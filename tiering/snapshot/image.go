package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/restore"
)

// errLost means that blocks of a frozen state are not available from the local disk, the bucket or
// any peer.
var errLost = errors.New("not available on this disk, in the bucket or from any other replica")

// image is a frozen state that fetches missing blocks from the bucket or from peers. It is used for
// one upload or request.
type image struct {
	*store.FrozenState
	ctx context.Context
	q   *Queue
}

// ExportTo returns all wanted blocks or an error.
func (im image) ExportTo(w store.Want, old store.Content) (store.Content, error) {
	c, err := im.FrozenState.ExportTo(w, old)
	missing := func() bool {
		w.Blocks = w.Blocks.Without(c.Blocks)
		return !w.IsZero()
	}
	if err != nil || !missing() {
		return c, err
	}
	var errCold error
	if cold := im.q.cfg.Cold; cold != nil {
		var more store.Content
		more, errCold = cold.ReadFrozen(im.ctx, im.FrozenState, w)
		if c = c.With(more); !missing() {
			return c, nil
		}
	}
	errPeers := im.q.fetch(im.ctx, w) // backfills or repairs blocks that the live state still shares
	more, err := im.FrozenState.ExportTo(w, store.Content{})
	if c = c.With(more); err != nil || !missing() {
		return c, err
	}
	if errCold != nil && !restore.IsDamage(errCold) {
		return c, errCold
	}
	return c, fmt.Errorf("%d blocks: %w", w.Blocks.Count(), errors.Join(errLost, errCold, errPeers))
}

// AbsentSeals returns the seals of those absent blocks that one of the volume's own snapshots has.
func (im image) AbsentSeals(absent store.Want) ([]record.Seal, error) {
	if im.q.cfg.Cold == nil {
		return nil, nil
	}
	return im.q.cfg.Cold.OriginSeals(im.ctx, im.FrozenState, absent)
}

// Read calls read with the queued snapshot that was taken at the given time. It returns
// store.ErrDropped if that snapshot is not on the local disk, or is dropped during the read.
func (q *Queue) Read(ctx context.Context, moment time.Time, read func(cachefs.Image) error) error {
	return q.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		for _, f := range s.Freezer.Frozen() {
			if f.Time.Equal(moment) {
				return f.Use(func(st *store.FrozenState) error { return read(image{st, ctx, q}) })
			}
		}
		return store.ErrDropped
	})
}
