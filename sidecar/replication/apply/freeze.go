package apply

import (
	"context"

	"github.com/remora-storage/remora/cachefs/store"
)

// Freeze keeps the state with everything that was committed here before the call. fixed is called when
// nothing more can get into it, and must not wait for a write; with its error there is no frozen state.
func (a *Loop) Freeze(ctx context.Context, fixed func() (store.Label, error)) (f *store.Frozen, err error) {
	err = a.Still(ctx, func(s *store.Store) error {
		label, err := fixed()
		if err != nil {
			return err
		}
		// Replay must not begin before the frozen state: it punches what it writes again.
		if err := a.Checkpoint(); err != nil {
			return a.log.Fail(a.replica.MarkIfDamaged(err))
		}
		f, err = s.Freeze(label)
		return err
	})
	return f, err
}
