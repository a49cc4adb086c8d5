package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// restoreVolumes keeps the volumes of a pod from beginning at different moments. They are restored one after the
// other, and each only once: so none is, unless all can be, and not beside one that from has come too late for, or
// that has gone on from the same moment. None is opened before all are restored, so one that is not Ready is still
// as it came.
func (s *sidecar) restoreVolumes(ctx context.Context) error {
	var pending, skipped, used []*volume
	for _, v := range s.volumes {
		switch o, err := s.auth.Get(ctx, v.object.Name); {
		case v.spec.Bucket.From == "": // if Get has failed, restoreOnce checks again
			if err := v.checkNoRestoreBegun(ctx, o); err != nil {
				return fmt.Errorf("volume %s: %w", v.object.Name, err)
			}
		case errors.Is(err, authority.ErrNotFound) || err == nil && o.Phase == v1alpha1.VolumePending:
			pending = append(pending, v)
		case err != nil:
			return fmt.Errorf("volume %s: %w", v.object.Name, err)
		case o.RestoredFrom != v.spec.Bucket.From:
			v.setObject(o)
			skipped = append(skipped, v)
		case o.Phase == v1alpha1.VolumeReady:
			used = append(used, v)
		}
	}
	for _, v := range pending {
		if why := v.whyNotBeside(skipped, used); why != "" {
			return fmt.Errorf("volume %s: %w", v.object.Name,
				v.restoreFailed(ctx, fmt.Errorf("it would not fit another volume of the pod: %s", why)))
		}
	}
	for _, v := range skipped {
		s.cfg.Logger.Warn("volume is not restored", "volume", v.object.Name, "why", v.whySkipped())
		v.tellRestore(ctx, authority.Outcome{Skipped: true, Message: v.whySkipped()})
	}
	later := pending[min(1, len(pending)):] // restore does both steps for the first one
	for _, v := range later {
		if _, err := v.findSource(ctx); err != nil {
			return fmt.Errorf("volume %s: %w", v.object.Name, v.restoreFailed(ctx, err))
		}
	}
	for _, v := range later {
		if err := v.recordRestore(ctx); err != nil {
			return fmt.Errorf("volume %s: %w", v.object.Name, s.cfg.withCommand(err))
		}
	}
	for _, v := range pending {
		if err := v.restoreNew(ctx); err != nil {
			v.setState(status.Failed)
			return fmt.Errorf("volume %s: %w", v.object.Name, s.cfg.withCommand(err))
		}
	}
	return nil
}

// whyNotBeside tells which volume that exists keeps v from being restored, if one does.
func (v *volume) whyNotBeside(skipped, used []*volume) string {
	if len(skipped) > 0 {
		return skipped[0].whySkipped()
	}
	for _, other := range used {
		if sameMoment(v.spec.Bucket.From, other.spec.Bucket.From) {
			return fmt.Sprintf("%s has been in use since it came from there; to restore both, %s; to restore this "+
				"one alone, take %s off", other.object.Name, v.s.howToBeginAnew(), other.annotation())
		}
	}
	return ""
}

// sameMoment tells whether two values of from differ in no more than the volume.
func sameMoment(a, b string) bool {
	x, errX := spec.ParseFrom(a)
	y, errY := spec.ParseFrom(b)
	return errX == nil && errY == nil && x.Snapshot == y.Snapshot && x.Time.Equal(y.Time)
}

func (s *sidecar) howToBeginAnew() string {
	if s.cfg.held() {
		return "delete the workload and its Volumes first"
	}
	return "take another --dir, or another name for the workload"
}

// annotation is from, as the pod has it.
func (v *volume) annotation() string {
	return fmt.Sprintf("%s.%s/%s %q", v.spec.Name, spec.Domain, spec.AttrFrom, v.spec.Bucket.From)
}

func (v *volume) whySkipped() string {
	has := "its own content"
	if v.object.RestoredFrom != "" {
		has = fmt.Sprintf("what came from %q", v.object.RestoredFrom)
	}
	return fmt.Sprintf("%s counts for a new volume only, and %s keeps %s; to restore it, %s; else take the "+
		"annotation off", v.annotation(), v.object.Name, has, v.s.howToBeginAnew())
}

// tellRestore makes an event, in a cluster.
func (v *volume) tellRestore(ctx context.Context, o authority.Outcome) {
	if v.s.cfg.relayed() {
		_ = v.s.plugin().Restored(ctx, v.object.Name, o) // the log has it, too
	}
}

func (v *volume) restoreFailed(ctx context.Context, why error) error {
	loss, _ := errors.AsType[*restore.DataLossError](why)
	err := fmt.Errorf("%s: %w%s", v.annotation(), why, v.restoreAdvice(why, loss))
	outcome := authority.Outcome{Failed: true, Message: err.Error()}
	if loss != nil {
		outcome.Message += lostFilesForEvent(loss)
	}
	v.tellRestore(ctx, outcome)
	return err
}

// restoreNew makes the volume's object and key, and restores it.
func (v *volume) restoreNew(ctx context.Context) error {
	if err := v.prepare(ctx); err != nil {
		return err
	}
	keys, err := v.openKeys(ctx)
	if err != nil {
		return err
	}
	return v.restoreOnce(ctx, keys)
}

// restoreOnce gives a new volume the content that its annotation from names. The volume is Pending until the
// replica is whole and durable, so a restore that breaks off goes on, and one that has ended is never repeated.
func (v *volume) restoreOnce(ctx context.Context, keys *seal.Keys) error {
	if v.object.Phase != v1alpha1.VolumePending {
		return nil
	}
	if v.spec.Bucket.From == "" {
		if v.object.RestoredFrom == "" {
			v.removeStaged()
		}
		return v.checkNoRestoreBegun(ctx, v.object)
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
	if err != nil {
		return v.restoreFailed(ctx, err)
	}
	v.s.cfg.Logger.Info("volume is restored", "volume", v.object.Name, "from", v.spec.Bucket.From, "of", s.Time)
	v.tellRestore(ctx, authority.Outcome{
		Message: fmt.Sprintf("restored from %s, of %s", v.spec.Bucket.From, s.Time.UTC().Format(time.RFC3339))})
	return nil
}

func (v *volume) restore(ctx context.Context, keys *seal.Keys) (*restore.Snapshot, error) {
	if v.object.Several() {
		return nil, errors.New("the volume was begun as an empty one, and never mounted: delete the Volume and the pod")
	}
	s, err := v.findSource(ctx)
	if err != nil {
		return nil, err
	} else if (s.Source().Keys == nil) != (keys == nil) {
		return nil, fmt.Errorf("class %s says sealing %q, and the snapshot has the other: take a class like %s",
			v.spec.Class, v.spec.Sealing, s.Class)
	}
	if err := v.recordRestore(ctx); err != nil {
		return nil, err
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
	if err = cmp.Or(v.s.snapshots.refused, err); err != nil {
		return nil, err
	}
	var known []inventory.Volume
	if from.Volume != "" {
		if o, err := v.s.auth.Get(ctx, from.Volume); err == nil {
			known = append(known, listed(o))
		}
	}
	s, err := resolve.From(ctx, v.inventory(), v.object.Name, from, known...)
	if err == nil && s.Size > v.spec.Size {
		return nil, fmt.Errorf("the snapshot is of a larger volume: set %s.%s/size to at least %dMi",
			v.spec.Name, spec.Domain, (s.Size+1<<20-1)>>20)
	}
	return s, err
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
	place := snapshot.Place{FS: cfg.fs, Tenant: cfg.Namespace, Volume: o.Name, UID: o.UID, Group: groupID,
		Keys: keys, Rand: cfg.rand, Logger: cfg.Logger}
	if v.spec.Bucket.AcceptDataLoss {
		place.AcceptDataLoss = func(loss *restore.DataLossError) { v.reportDataLoss(ctx, loss) }
	}
	id, err := snapshot.FoundIn(ctx, s, d.dir, place, v.spec.FSType)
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
			o.KeyID, o.RestoredFrom = keys.ID(), v.spec.Bucket.From
			transition.Join(o, v1alpha1.Member{Replica: id.String(), Node: cfg.Node, Disk: d.name})
		}
	})
}
