package sidecar

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/replication/diskdir"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreOnce gives a new volume the content that its annotation from names. The volume is Pending until the
// replica is whole and durable, so a restore that breaks off goes on, and one that has ended is never repeated.
func (v *volume) restoreOnce(ctx context.Context, keys *seal.Keys) error {
	if v.spec.Bucket.From == "" || v.object.Phase != v1alpha1.VolumePending {
		return nil
	}
	v.setState(status.Restoring)
	defer v.setState(status.Recovering)
	var s *restore.Snapshot
	err := v.s.snapshots.refused
	if err == nil {
		err = v.s.snapshots.observed.Do(ctx, v.object.Name, "restore", func(ctx context.Context) (err error) {
			s, err = v.restore(ctx, keys)
			return err
		})
	}
	outcome := authority.Outcome{Failed: err != nil}
	if err != nil {
		err = fmt.Errorf("%s.%s/%s %q: %w", v.spec.Name, spec.Domain, spec.AttrFrom, v.spec.Bucket.From, err)
		outcome.Message = err.Error()
	} else {
		outcome.Message = fmt.Sprintf("restored from %s, of %s", v.spec.Bucket.From, s.Time.UTC().Format(time.RFC3339))
		v.s.cfg.Logger.Info("volume is restored", "volume", v.object.Name, "from", v.spec.Bucket.From, "of", s.Time)
	}
	if v.s.cfg.relayed() {
		_ = v.s.plugin().Restored(ctx, v.object.Name, outcome) // the log has it, too
	}
	return err
}

func (v *volume) restore(ctx context.Context, keys *seal.Keys) (*restore.Snapshot, error) {
	if v.object.Several() {
		return nil, errors.New("the volume was begun as an empty one, and never mounted: delete the Volume and the pod")
	}
	s, err := v.findSource(ctx)
	switch {
	case err != nil:
		return nil, err
	case s.Size > v.spec.Size:
		return nil, fmt.Errorf("the snapshot is of a larger volume: set %s.%s/size to at least %dMi",
			v.spec.Name, spec.Domain, (s.Size+1<<20-1)>>20)
	case (s.Source().Keys == nil) != (keys == nil):
		return nil, fmt.Errorf("class %s says sealing %q, and the snapshot has the other: take a class like %s",
			v.spec.Class, v.spec.Sealing, s.Class)
	}
	if release, err := s.Source().Hold(ctx, s.Number, v.object.Name); err == nil {
		defer release()
	} else { // a bucket that is full must still give the data back
		v.s.cfg.Logger.Warn("the snapshot is not pinned; do not delete it meanwhile", "err", err)
	}
	v.s.cfg.Logger.Info("restoring", "volume", v.object.Name, "from", v.spec.Bucket.From, "blocks", s.Blocks)
	return s, v.found(ctx, s, keys)
}

func (v *volume) findSource(ctx context.Context) (*restore.Snapshot, error) {
	from, err := spec.ParseFrom(v.spec.Bucket.From)
	if err != nil {
		return nil, err
	}
	var known []inventory.Volume
	if from.Volume != "" {
		if o, err := v.s.auth.Get(ctx, from.Volume); err == nil {
			known = append(known, listed(o))
		}
	}
	return resolve.From(ctx, v.inventory(), v.object.Name, from, known...)
}

// found makes the volume's first replica, and then its member.
func (v *volume) found(ctx context.Context, s *restore.Snapshot, keys *seal.Keys) error {
	cfg, o := &v.s.cfg, v.object
	groupID, err := diskdir.ParseID(o.Group)
	if err != nil {
		return err
	}
	d, err := v.s.host.diskForNew(ctx, &o)
	if err != nil {
		return err
	}
	id, err := snapshot.FoundIn(ctx, s, d.dir, snapshot.Place{FS: cfg.fs, Tenant: cfg.Namespace, Volume: o.Name,
		UID: o.UID, Group: groupID, Keys: keys, Rand: cfg.rand, Logger: cfg.Logger}, v.spec.FSType)
	// The epochs go on behind the snapshot's, in steps that the node plugin permits.
	for err == nil && (v.object.Epoch < uint64(s.Position.Epoch) ||
		v.object.Incarnation < uint32(s.Position.Incarnation)) {
		step := min(max(uint64(s.Position.Epoch), transition.Grant), 1<<16)
		err = v.modify(ctx, func(o *v1alpha1.Volume) { transition.AdvanceEpoch(o, step) })
	}
	if err != nil {
		return err
	}
	return v.modify(ctx, func(o *v1alpha1.Volume) {
		if o.Phase == v1alpha1.VolumePending { // else this change was made, and its answer lost
			o.KeyID = keys.ID()
			transition.Join(o, v1alpha1.Member{Replica: id.String(), Node: cfg.Node, Disk: d.name})
		}
	})
}
