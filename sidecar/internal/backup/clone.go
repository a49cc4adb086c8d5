package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

// RunClones creates the first replica of each clone that is assigned to this keeper, from the local
// replica of its source, and does the work for standbys. It returns when ctx is canceled.
func (s *Service) RunClones(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	type task struct {
		of   volume.Task
		stop context.CancelFunc
		done chan struct{}
	}
	for running := map[string]task{}; backoff.Sleep(ctx, bindingPoll/4); {
		for name, t := range running {
			if a := s.cfg.Cluster.Assigned(name); a.Task() != t.of {
				t.stop()
				<-t.done
				delete(running, name)
			}
		}
		for _, a := range s.cfg.Cluster.View().Volumes {
			of := a.Task()
			if _, started := running[a.Name]; of.Kind != volume.NoTask && !of.Reverts() && !started {
				ctx, stop := context.WithCancel(ctx)
				t := task{of, stop, make(chan struct{})}
				running[a.Name] = t
				work.Go(func() {
					defer close(t.done)
					if of.Kind == volume.CloneReplica {
						s.cloneWithRetry(ctx, a.Name)
					} else {
						s.runStandby(ctx, a.Volume, of)
					}
				})
			}
		}
	}
}

func (s *Service) cloneWithRetry(ctx context.Context, name string) {
	retry := backoff.Exponential{First: time.Second, Max: time.Minute, Jitter: true}
	for ok := true; ok; ok = retry.Wait(ctx) {
		err := s.observed.Do(ctx, name, "clone", func(ctx context.Context) error { return s.clone(ctx, s.cfg.Cluster.Assigned(name)) })
		if err == nil || ctx.Err() != nil {
			return
		}
		s.cfg.Logger.Warn("cannot clone a volume, retrying", "volume", name, "err", err)
		// Best effort; the failure is also logged.
		_ = s.cfg.Relay.Restored(ctx, name, podsocket.Outcome{Failed: true, Message: err.Error()})
	}
}

func (s *Service) clone(ctx context.Context, a podsocket.Assigned) error {
	task := a.Task()
	q, err := s.awaitQueue(ctx, task.Source)
	if err != nil {
		return fmt.Errorf("the keeper does not serve the source: %w", err)
	}
	var from provision.Source = &provision.Clone{Of: q}
	if task.ThroughBucket {
		if from, err = s.uploadClone(ctx, q, a); err != nil {
			return fmt.Errorf("copy the source to the bucket: %w", err)
		}
	}
	err = provision.Run(ctx, from, &cloneTarget{s: s, name: a.Name, source: task.Source, group: a.Group})
	if errors.Is(err, errCloned) {
		return nil
	}
	return err
}

// uploadClone stores the source of a clone in the clone's own catalog, for a lazy restore.
func (s *Service) uploadClone(ctx context.Context, source *snapshot.Queue, a podsocket.Assigned) (_ provision.Source, err error) {
	lazy := &provision.Lazy{Bucket: a.Cold.Bucket, Tenant: s.cfg.Tenant}
	to := &catalogue.Client{Bucket: s.bucketFor(a.Name), Volume: pack.Volume(a.UID), Now: s.cfg.Now}
	if source.Catalogue().Keys != nil {
		if lazy.Key, err = s.cfg.Relay.Key(ctx, a.Name); err != nil {
			return nil, err
		} else if to.Keys, err = seal.New(lazy.Key, s.cfg.Tenant); err != nil {
			return nil, err
		}
	}
	stored, err := source.UploadClone(ctx, to, a.Namespace+"/"+a.Name, snapshot.Request{Class: a.Class, Size: a.Size})
	return &provision.Backup{Snapshot: stored, Name: a.Name,
		Lazy: func(context.Context) (*provision.Lazy, error) { return lazy, nil }}, err
}

// errCloned means that an earlier attempt has created the clone's first replica.
var errCloned = errors.New("the clone already has its first replica")

// cloneTarget is the Pending volume of a clone or a standby. It implements provision.Destination
// and provision.PendingVolume.
type cloneTarget struct {
	s            *Service
	name, source string
	group        string          // a standby gets another group if its promotion is replaced
	object       v1alpha1.Volume // set by Begin
}

// Check does nothing, because the source's size matters only once it is frozen.
func (c *cloneTarget) Check(context.Context) error { return nil }

// Begin advances the epoch. Starting over deletes the replica of an earlier attempt, whose update of
// the Volume may have succeeded unnoticed or may still be in flight. This write rules out both.
func (c *cloneTarget) Begin(ctx context.Context) (_ provision.PendingVolume, err error) {
	c.object, err = c.s.cfg.Host.Modify(ctx, c.name, func(o *v1alpha1.Volume) error {
		if o.Phase != v1alpha1.VolumePending {
			return authority.ErrUnchanged
		}
		volume.AdvanceEpoch(o, 1)
		return nil
	})
	if err == nil && c.object.Phase != v1alpha1.VolumePending {
		err = errCloned
	}
	return c, err
}

func (c *cloneTarget) Place(ctx context.Context, encrypted bool) (t provision.Target, err error) {
	var keys *seal.Keys
	if encrypted {
		key, err := c.s.cfg.Relay.Key(ctx, c.name)
		if err != nil {
			return t, err
		}
		if keys, err = seal.New(key, c.s.cfg.Tenant); err != nil {
			return t, err
		}
	}
	t, err = c.s.Target(ctx, c.object, keys)
	t.FSType = c.object.FSType
	t.CheckFrozen = func(ctx context.Context) error { return c.s.checkCloneSize(ctx, c.source, c.object.Size) }
	return t, err
}

func (c *cloneTarget) Commit(ctx context.Context, r provision.Replica) error {
	_, err := c.s.cfg.Host.Modify(ctx, c.name, func(o *v1alpha1.Volume) error {
		if o.Group != c.group || !c.s.JoinFirst(o, r) {
			return authority.ErrUnchanged
		}
		return nil
	})
	return err
}

// End does nothing, because Begin leaves no record that must be removed.
func (c *cloneTarget) End(bool) error { return nil }

// checkCloneSize returns an error if the source has been expanded beyond the size of its clone.
func (s *Service) checkCloneSize(ctx context.Context, source string, size int64) error {
	from, err := s.cfg.Objects.Get(ctx, source)
	if err != nil {
		return fmt.Errorf("read the size of Volume %s: %w", source, err)
	}
	if from.Size > size {
		return fmt.Errorf("the source has grown to %s, but the claim requests %s; fix: recreate the claim with at least %[1]s",
			v1alpha1.FormatSize(from.Size), v1alpha1.FormatSize(size))
	}
	return nil
}
