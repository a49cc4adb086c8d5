package restorer

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// lazyOrigin returns the origin from which the volume fetches its content after it is mounted, or
// nil if the restore must download everything. A volume with an eviction limit is restored lazily,
// because its content may not fit on a disk, and so is a claim with a dataSource. Accepting data loss
// requires a full restore, because only that finds out what is lost.
func (v *Volume) lazyOrigin(ctx context.Context, s *restore.Snapshot) (*pack.Origin, error) {
	if v.spec.Bucket.AcceptDataLoss {
		return nil, nil
	}
	url := v.backup.ColdBucket(ctx)
	if url == "" {
		return nil, ctx.Err()
	}
	origin := &pack.Origin{Bucket: url, Volume: s.Volume(), Number: s.Number, Tenant: v.cfg.Tenant,
		Key: v.sourceKeys[s.Volume()], Pin: v.binding.Object().UID}
	if origin.Key == nil && s.Source().Keys != nil {
		return nil, fmt.Errorf("the key of the source volume %s is not available", s.Volume())
	}
	return origin, nil
}
