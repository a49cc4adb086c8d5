package backup

import (
	"context"

	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/change"
)

// DiffSnapshots reports the files that differ between two of the volume's stored snapshots, each
// given by name or number.
func (v *Volume) DiffSnapshots(ctx context.Context, older, newer string, report func(change.Change) error) error {
	q, err := v.snapshotQueue()
	if err != nil {
		return err
	}
	return browse.New(browse.Config{Catalogue: q.Catalogue(), Queue: q}).Compare(ctx, older, newer, report)
}
