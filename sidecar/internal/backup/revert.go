package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

// revertStaging is the directory of a replica in which the log of a point in time is replayed.
const revertStaging = "revert"

// Revert carries out one phase of the volume's revert. keys and dir are those of its replica.
func (v *Volume) Revert(ctx context.Context, task volume.Task, with *cachefs.Reverter, keys *seal.Keys, dir string) error {
	if err := v.revertPhase(ctx, task, with, keys, dir); err != nil || task.Kind != volume.WriteRevert {
		return err
	}
	err := v.storeReverted(ctx)
	if errors.Is(err, bucket.ErrNoRoom) || errors.Is(err, catalogue.ErrOtherSite) { // retries would keep the volume down
		v.s.cfg.Logger.Warn("cannot store the result of a revert; the latest state in the bucket precedes the revert",
			"volume", v.binding.Name(), "err", err)
	} else if err != nil {
		return fmt.Errorf("store the result of the revert: %w", err)
	}
	return nil
}

// storeReverted makes the reverted state the latest one in the bucket, because a revert ships no log. It
// skips a volume that has only the snapshots that users take, who could not delete this one.
func (v *Volume) storeReverted(ctx context.Context) error {
	q, err := v.snapshotQueue()
	if err != nil {
		return err
	}
	c, err := q.Catalogue().Catalogue(ctx)
	if err == nil && (c.Site != nil || slices.ContainsFunc(c.Snapshots, func(s pack.Snapshot) bool { return s.Automatic })) {
		_, err = v.snapshot(ctx, snapshot.Request{Automatic: true, Reverted: true})
	}
	return err
}

func (v *Volume) revertPhase(ctx context.Context, task volume.Task, with *cachefs.Reverter, keys *seal.Keys, dir string) error {
	if done, err := with.Completed(task.ID); done || err != nil {
		return err
	} else if err := v.s.unavailable; err != nil {
		return err
	}
	operation := map[volume.TaskKind]string{volume.VerifyRevert: "verify_revert", volume.WriteRevert: "revert"}[task.Kind]
	return v.Observe(ctx, operation, func(ctx context.Context) error {
		name, cfg := v.binding.Name(), &v.s.cfg
		source := &catalogue.Client{Bucket: v.s.bucketFor(name), Volume: pack.Volume(v.binding.Object().UID), Keys: keys.Copy(), Now: cfg.Now}
		// The controller keeps the snapshot anyway. A full bucket takes no pin, but can be read.
		if release, err := source.Hold(ctx, pack.Number(task.Snapshot), name); err == nil {
			defer release()
		} else if !errors.Is(err, bucket.ErrNoRoom) {
			return err
		}
		s, err := findTarget(ctx, source, task)
		if err != nil {
			return err
		}
		staging := store.Config{FS: cfg.FS, Dir: filepath.Join(dir, revertStaging), Rand: cfg.Rand, Logger: cfg.Logger}
		return browse.WithTarget(ctx, s, staging, func(to cachefs.RevertTarget) error { return v.revertTo(ctx, task, with, to) })
	})
}

func (v *Volume) revertTo(ctx context.Context, task volume.Task, with *cachefs.Reverter, to cachefs.RevertTarget) error {
	began, phase := time.Now(), v1alpha1.RevertWriting
	if task.Kind == volume.VerifyRevert {
		phase = v1alpha1.RevertVerifying
	}
	v.s.cfg.Logger.Info("starting a phase of a revert", "volume", v.binding.Name(), "phase", phase)
	var counts cachefs.RevertCounts
	err := meta.CheckNotReverting(to.Get)
	if err == nil && task.Kind == volume.VerifyRevert {
		counts, err = with.Verify(ctx, to)
	} else if err == nil {
		counts, err = with.Revert(ctx, task.ID, to)
	}
	if err == nil {
		v.s.cfg.Logger.Info("completed a phase of a revert", "volume", v.binding.Name(), "phase", phase,
			"bytes", counts.Bytes, "keys", counts.Keys, "took", time.Since(began))
	}
	return err
}

func findTarget(ctx context.Context, source *catalogue.Client, task volume.Task) (*restore.Snapshot, error) {
	if task.Time == "" {
		return restore.Find(ctx, source, pack.Number(task.Snapshot))
	}
	at, err := time.Parse(time.RFC3339Nano, task.Time)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", restore.ErrTimeUnavailable, err)
	}
	return restore.At(ctx, source, at)
}

// Unusable reports whether an error of Revert is caused by the snapshot, so that a retry will not help.
func Unusable(err error) bool {
	for _, kind := range []error{catalogue.ErrNoSnapshot, bucket.ErrNotFound, bucket.ErrCorrupt, pack.ErrNewer,
		restore.ErrTimeUnavailable, cachefs.ErrOtherDisk, cachefs.ErrReverting} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return restore.IsDamage(err)
}
