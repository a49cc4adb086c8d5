package backup

import (
	"context"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

// Target returns the place for the first replica of a Pending volume on this node.
func (s *Service) Target(ctx context.Context, o v1alpha1.Volume, keys *seal.Keys) (t provision.Target, err error) {
	t.Place = snapshot.Place{FS: s.cfg.FS, Tenant: s.cfg.Tenant, Volume: o.Name, UID: o.UID, Keys: keys,
		Rand: s.cfg.Rand, Logger: s.cfg.Logger}
	if t.Group, err = diskdir.ParseID(o.Group); err != nil {
		return t, err
	}
	d, err := s.cfg.Host.DiskForNew(ctx, &o)
	if err != nil {
		return t, err
	}
	t.Dir, t.DirName = d.Dir, d.Name
	return t, nil
}

// JoinFirst makes a replica on this node the first member of a volume. It returns false if the volume
// is no longer Pending, as after an update whose response was lost.
func (s *Service) JoinFirst(o *v1alpha1.Volume, r provision.Replica) bool {
	if o.Phase != v1alpha1.VolumePending {
		return false
	}
	o.KeyID = r.KeyID
	volume.Join(o, v1alpha1.Member{Replica: r.ID.String(), Node: s.cfg.Node, Disk: r.Disk})
	return true
}

// Service returns the Service that the volume was added to.
func (v *Volume) Service() *Service { return v.s }
