package browse

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/tiering/change"
)

// Compare runs Diff on two stored snapshots, each given by name or number. It refuses a snapshot
// that is waiting for upload, because a slow report would keep the replica's frozen state in use.
func (b *Browser) Compare(ctx context.Context, older, newer string, report func(change.Change) error) error {
	with := func(name string, read func(cachefs.Image) error) error {
		s, err := b.Find(ctx, name)
		if err != nil {
			return err
		} else if s.Number == 0 {
			return fmt.Errorf("snapshot @%s is not in the bucket yet; retry when its upload has finished", name)
		}
		return b.Read(ctx, s, read)
	}
	return with(older, func(from cachefs.Image) error {
		return with(newer, func(to cachefs.Image) error { return Diff(ctx, from, to, report) })
	})
}
