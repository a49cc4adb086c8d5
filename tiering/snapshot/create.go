package snapshot

import (
	"context"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// Create takes and uploads one snapshot of a replica that has no Queue. It makes a single attempt
// and leaves no frozen state on disk. See FreezeHooks.Sync for the sync argument.
func Create(ctx context.Context, cfg upload.Config, replica Replica, sync func(context.Context) error,
) (entry pack.Snapshot, err error) {
	q := NewQueue(Config{Replica: replica, Upload: cfg})
	r := Request{Name: cfg.SnapshotName, Schedule: cfg.Schedule, Automatic: cfg.Automatic, Full: cfg.Full,
		Class: cfg.Class, Size: cfg.Size}
	err = q.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		st, err := q.Freeze(ctx, r, FreezeHooks{Sync: sync})
		if err != nil {
			return err
		}
		j := q.find(st.Name)
		if j == nil || j.frozen == nil {
			return store.ErrDropped
		}
		defer j.frozen.Drop()
		entry, err = q.send(ctx, s, j.frozen, r)
		return err
	})
	return entry, err
}
