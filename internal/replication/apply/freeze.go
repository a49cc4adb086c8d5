package apply

import (
	"context"

	"github.com/remora-storage/remora/cachefs/store"
)

// Freeze creates a frozen state that includes everything this replica committed before the call. It
// calls fixed once the contents of that state can no longer change; fixed must not wait for a
// write. If fixed fails, no frozen state is created.
func (a *Loop) Freeze(ctx context.Context, fixed func() (store.Label, error)) (f *store.Frozen, err error) {
	err = a.Still(ctx, func(s *store.Store) error {
		label, err := fixed()
		if err != nil {
			return err
		}
		// Take a checkpoint so that a replay never starts before the frozen state. Replay punches
		// the blocks that it rewrites, which would destroy frozen content.
		if err := a.Checkpoint(); err != nil {
			return a.log.Fail(a.replica.MarkIfDamaged(err))
		}
		f, err = s.Freezer.Freeze(label)
		return err
	})
	return f, err
}
