package sidecar

import (
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/tiering/browse"
)

// snapshotView is what .snapshots shows; nil without a bucket, and for a block volume, whose pod sees another
// file system.
func (v *volume) snapshotView() session.Snapshots {
	q, err := v.snapshotQueue()
	if err != nil || v.spec.FSType != "" {
		return nil
	}
	return browse.NewFS(browse.New(browse.Config{Catalogue: q.Catalogue(), Queue: q}),
		v.s.cfg.Logger.With("volume", v.object.Name))
}
