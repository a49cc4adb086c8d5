package restorer

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	transition "github.com/remora-storage/remora/volume"
)

// destination is the pod's Pending volume. It implements provision.Destination and
// provision.PendingVolume.
type destination struct {
	*Volume
	from *restore.Snapshot
	keys *seal.Keys
}

func (d *destination) Check(context.Context) error {
	if (d.from.Source().Keys == nil) != (d.keys == nil) {
		return fmt.Errorf("class %s sets sealing %q, but the snapshot has the opposite setting; use a class like %s",
			d.spec.Class, d.spec.Sealing, d.from.Class)
	}
	return nil
}

func (d *destination) Begin(ctx context.Context) (provision.PendingVolume, error) {
	return d, d.recordRestore(ctx)
}

func (d *destination) Place(ctx context.Context, _ bool) (provision.Target, error) {
	t, err := d.backup.Service().Target(ctx, d.binding.Object(), d.keys)
	t.FSType = d.spec.FSType
	return t, err
}

func (d *destination) Commit(ctx context.Context, r provision.Replica) error {
	// Advance the epoch to at least that of the snapshot, in steps that the node plugin permits.
	at := d.from.Position
	for d.binding.Object().Epoch < uint64(at.Epoch) || d.binding.Object().Incarnation < uint32(at.Incarnation) {
		step := min(max(uint64(at.Epoch), transition.Grant), 1<<16)
		if err := d.binding.Modify(ctx, func(o *v1alpha1.Volume) { transition.AdvanceEpoch(o, step) }); err != nil {
			return err
		}
	}
	return d.binding.Modify(ctx, func(o *v1alpha1.Volume) {
		if d.backup.Service().JoinFirst(o, r) {
			o.RestoredFrom = d.spec.Bucket.From
		}
	})
}

// End does nothing, because the record of the restore is part of the Volume object.
func (d *destination) End(bool) error { return nil }

// lazySettings returns the settings of a lazy restore, or nil if everything must be downloaded first.
// Accepting data loss requires a full restore, because only that finds out what is lost.
func (v *Volume) lazySettings(ctx context.Context, s *restore.Snapshot) (*provision.Lazy, error) {
	use := v.spec.Bucket
	if use.AcceptDataLoss || use.Full {
		return nil, nil
	}
	url := v.backup.ColdBucket(ctx)
	if url == "" {
		return nil, ctx.Err()
	}
	v.lazy = true
	return &provision.Lazy{Bucket: url, Tenant: v.cfg.Tenant, Key: v.sourceKeys[s.Volume()],
		MustFit: !use.Lazy && !v.spec.Eviction().Enabled()}, nil
}
