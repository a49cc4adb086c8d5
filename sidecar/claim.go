package sidecar

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/sidecar/authority"
	transition "github.com/remora-storage/remora/volume"
)

// openReplica has the host bring the replica here up to its log, and becomes its owner.
func (v *volume) openReplica(ctx context.Context) error {
	if err := v.prepare(ctx); err != nil {
		return err
	}
	keys, err := v.openKeys(ctx)
	if err != nil {
		return err
	}
	if err := v.restoreOnce(ctx, keys); err != nil { // only if its object was replaced since restoreVolumes
		return err
	}
	v.s.host.owner(v.object.Name, v.trace)
	r, err := v.s.host.joinOwn(ctx, v.object.Name, keys.ID())
	if err != nil {
		return err
	}
	group, ok := r.open().(volumeLog)
	if !ok {
		return fmt.Errorf("replica %s cannot be written by an owner", r.id)
	}
	v.mu.Lock()
	v.hosted, v.keys, v.group = r, r.keys, group
	v.mu.Unlock()
	return v.own(ctx)
}

// takeEpoch wins the next epoch. In a cluster the log outranks the object, which may be a backup's.
func (v *volume) takeEpoch(ctx context.Context) (err error) {
	var newest record.Epoch
	if v.s.cfg.held() {
		if newest, err = v.group.AwaitNewestEpoch(ctx); err != nil {
			return err
		}
	}
	return v.modify(ctx, func(o *v1alpha1.Volume) {
		transition.NextEpoch(o, uint64(newest))
		o.OwnerPod, o.OwnerUID, o.OwnerNode = v.s.cfg.Pod, v.s.cfg.PodUID, v.s.cfg.Node
		o.Size = max(o.Size, v.spec.Size)
	})
}

// prepare reads the Volume object, and refuses what no start can cure.
func (v *volume) prepare(ctx context.Context) error {
	if err := v.ensureObject(ctx); err != nil {
		return err
	}
	v.checkCopies()
	return v.checkSize()
}

// ensureObject reads the Volume object, or makes it.
func (v *volume) ensureObject(ctx context.Context) error {
	have, err := v.s.auth.Get(ctx, v.object.Name)
	if err == nil {
		v.setObject(have)
		return nil
	}
	if !errors.Is(err, authority.ErrNotFound) {
		return err
	}
	uid := make([]byte, 16)
	if _, err := v.s.cfg.rand.Read(uid); err != nil {
		return fmt.Errorf("draw a volume UID: %w", err)
	}
	group, err := diskdir.NewID(v.s.cfg.rand)
	if err != nil {
		return err
	}
	v.object.UID, v.object.Group = hex.EncodeToString(uid), group.String()
	if v.spec.Replicas > 1 && v.spec.Bucket.From == "" {
		v.object.Replicas, v.object.OwnerNode = v.spec.Replicas, v.s.cfg.Node
	}
	return v.update(ctx)
}

// checkCopies tells of a class that asks for another number of copies than the volume has: a class decides that once, when a volume is made.
func (v *volume) checkCopies() {
	if have := v.object.Copies(); have != max(v.spec.Replicas, 1) {
		v.s.cfg.Logger.Info("the volume keeps the number of copies that it was made with", "volume", v.object.Name, "copies", have,
			"class", v.spec.Class, "classCopies", v.spec.Replicas)
	}
}

// modify changes the object as it is now, whatever others have changed meanwhile.
func (v *volume) modify(ctx context.Context, change func(*v1alpha1.Volume)) error {
	o, err := authority.Modify(ctx, v.s.auth, v.object.Name, func(o *v1alpha1.Volume) error { change(o); return nil })
	if err == nil {
		v.setObject(o)
	}
	return err
}

func (v *volume) setObject(o v1alpha1.Volume) {
	v.mu.Lock()
	v.object = o
	v.mu.Unlock()
}

func (v *volume) update(ctx context.Context) error {
	o, err := v.s.auth.Update(ctx, v.object)
	if err == nil {
		v.setObject(o)
	}
	return err
}

// checkSize refuses a size annotation that was lowered. A Volume that is larger than the annotation
// for another reason keeps its size. In a cluster the node plugin has made this check.
func (v *volume) checkSize() error {
	files, ok := v.s.auth.(authority.Files)
	if !ok {
		return nil
	}
	if err := v.spec.CheckShrink(v.object.Name, v.object.Size, files.RequestedSize(v.object)); err != nil {
		return err
	}
	if err := files.SetRequestedSize(v.object.Name, v.spec.Size); err != nil {
		v.s.cfg.Logger.Warn("cannot record the requested size", "volume", v.object.Name, "err", err)
	}
	return nil
}

// becomeReady says that the volume has its file system. Nothing was answered before.
func (v *volume) becomeReady(ctx context.Context) error {
	if v.object.Phase == v1alpha1.VolumeReady {
		return nil
	}
	return v.modify(ctx, func(o *v1alpha1.Volume) { o.Phase = v1alpha1.VolumeReady })
}
