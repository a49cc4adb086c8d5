package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

// followEvery is the pause between two steps of a warm standby, which keeps no store open meanwhile.
const followEvery = 10 * time.Second

// standby is a keeper's work on one task of a standby.
type standby struct {
	s        *Service
	object   v1alpha1.Volume // as of the start of the task
	task     volume.Task
	manifest atomic.Pointer[pack.Manifest]
	key      []byte // nil until it has been read, and for an unencrypted volume
	seeded   bool
}

// runStandby maintains the local copy of a standby, or creates its first replica, and reports the outcome in
// the Volume object.
func (s *Service) runStandby(ctx context.Context, o v1alpha1.Volume, task volume.Task) {
	w, operation := &standby{s: s, object: o, task: task, seeded: task.SeedReplica == ""}, "follow"
	if task.Kind == volume.PromoteCopy {
		operation = "promote"
	}
	retry := backoff.Exponential{First: 500 * time.Millisecond, Max: 30 * time.Second, Jitter: true}
	for pause := time.Duration(0); backoff.Sleep(ctx, pause); {
		err := s.observed.Do(ctx, o.Name, operation, w.step)
		if ctx.Err() != nil || err == nil && task.Kind == volume.PromoteCopy {
			return
		}
		if err = errors.Join(err, w.report(ctx, err)); err != nil {
			s.cfg.Logger.Warn("cannot update a standby, retrying", "volume", o.Name, "err", err)
			pause = retry.Next()
		} else if pause = followEvery; task.Warm {
			retry.Reset()
		} else {
			return
		}
	}
}

func (w *standby) step(ctx context.Context) error {
	o := &w.object
	keys, err := w.keys(ctx)
	if err != nil {
		return err
	}
	t, err := w.s.Target(ctx, *o, keys)
	if err != nil {
		return err
	}
	t.Disks = t.Dir.Path()
	if err := w.seed(ctx, &t.Place); err != nil {
		return err
	}
	source := &catalogue.Client{Bucket: w.s.bucketFor(o.Name), Volume: pack.Volume(o.UID), Keys: keys.Copy(), Now: w.s.cfg.Now,
		Writer: writerOf(o), LastManifest: &w.manifest}
	if w.task.Kind == volume.FollowBucket {
		return t.Follow(ctx, source, w.task.Warm)
	}
	start, err := site.Start(ctx, source)
	if err != nil {
		return err
	}
	from := &provision.Backup{Snapshot: start, Name: o.Name, Lazy: func(context.Context) (*provision.Lazy, error) {
		return &provision.Lazy{Bucket: w.s.cfg.Cluster.Assigned(o.Name).Cold.Bucket, Tenant: w.s.cfg.Tenant, Key: w.key}, nil
	}}
	if err = provision.Run(ctx, from, &cloneTarget{s: w.s, name: o.Name, group: o.Group}); errors.Is(err, errCloned) {
		return nil
	}
	return err
}

func (w *standby) keys(ctx context.Context) (_ *seal.Keys, err error) {
	if w.object.KeyID == "" {
		return nil, nil
	} else if w.key == nil {
		if w.key, err = w.s.cfg.Relay.Key(ctx, w.object.Name); err != nil {
			return nil, err
		}
	}
	return seal.New(w.key, w.s.cfg.Tenant)
}

// seed takes over the store of a former replica, if that is possible.
func (w *standby) seed(ctx context.Context, p *snapshot.Place) error {
	if w.seeded {
		return nil
	}
	task := w.task
	id, err := diskdir.ParseID(task.SeedReplica)
	if err == nil {
		err = p.Seed(ctx, filepath.Join(w.s.cfg.Disks, filepath.Base(task.SeedDisk)), id)
	}
	if errors.Is(err, diskdir.ErrInUse) || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("waiting for the former replica to close: %w", err))
	} else if w.seeded = true; err != nil {
		w.s.cfg.Logger.Warn("cannot reuse the former replica, so all data will be downloaded", "volume", w.object.Name, "err", err)
	}
	return nil
}

func (w *standby) report(ctx context.Context, failure error) error {
	_, err := w.s.cfg.Host.Modify(ctx, w.object.Name, func(o *v1alpha1.Volume) error {
		if !volume.SetReport(o, w.task, volume.NewReport(w.s.cfg.Node, failure)) {
			return authority.ErrUnchanged
		}
		return nil
	})
	return err
}
