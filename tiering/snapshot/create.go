package snapshot

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// Replica is the volume's log, with this node's replica of it (replication.Group).
type Replica interface {
	// Hold keeps the store as it is until release is called. The context ends when it is needed otherwise.
	Hold(ctx context.Context) (held context.Context, release func(), err error)
	Store() *store.Store
	Still(ctx context.Context, work func(*store.Store) error) error
	Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, count uint32) error
}

const (
	// standStill is how much is read while the store stands still.
	standStill = 64 << 20
	// passes are made until no more than that is left. A volume that is written faster than the bucket takes it stands still for more after them,
	// for twice as much after each.
	passes = 6
)

// Create stores a snapshot. sync returns when all that programs have been answered is committed; the snapshot has everything that was before it
// was called, and so before Create.
func Create(ctx context.Context, cfg upload.Config, replica Replica, sync func(context.Context) error) (s pack.Snapshot, err error) {
	ctx, release, err := replica.Hold(ctx)
	if err != nil {
		return s, err
	}
	defer release()
	cfg.Store, cfg.Fetch = replica.Store(), replica.Fetch
	// What was answered is applied first, so that the bucket is compared with the volume as it is now.
	if err = sync(ctx); err == nil {
		err = replica.Still(ctx, func(*store.Store) error { return nil })
	}
	if err != nil {
		return s, err
	}
	u, err := upload.Begin(ctx, cfg)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, u.Close()) }()
	limit, frozen := int64(standStill), false
	for n := 1; !frozen; n++ {
		if _, err := u.Pass(ctx); err != nil {
			return s, err
		}
		if n > passes {
			limit *= 2
		}
		if err := sync(ctx); err != nil {
			return s, err
		}
		err := replica.Still(ctx, func(*store.Store) (err error) {
			frozen, err = u.Freeze(ctx, limit)
			return err
		})
		if err != nil {
			return s, err
		}
	}
	return u.Finish(ctx)
}
