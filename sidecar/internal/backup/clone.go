package backup

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/podsocket"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

// RunClones creates the first replica of each clone that is assigned to this keeper, from the local
// replica of its source. It returns when ctx is canceled.
func (s *Service) RunClones(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	type task struct {
		stop context.CancelFunc
		done chan struct{}
	}
	for running := map[string]task{}; backoff.Sleep(ctx, bindingPoll); {
		for name, t := range running {
			if s.cfg.Cluster.Assigned(name).CloneOf == "" {
				t.stop()
				<-t.done
				delete(running, name)
			}
		}
		for _, a := range s.cfg.Cluster.View().Volumes {
			if _, started := running[a.Name]; a.CloneOf != "" && !started {
				ctx, stop := context.WithCancel(ctx)
				t := task{stop, make(chan struct{})}
				running[a.Name] = t
				work.Go(func() {
					defer close(t.done)
					s.cloneWithRetry(ctx, a.Name)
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
	q, err := s.awaitQueue(ctx, a.CloneOf)
	if err != nil {
		return fmt.Errorf("the keeper does not serve the source: %w", err)
	}
	// Starting over deletes the replica of an earlier attempt, whose update of the Volume may have
	// succeeded unnoticed or may still be in flight. This write rules out both.
	o, err := s.cfg.Host.Modify(ctx, a.Name, func(o *v1alpha1.Volume) error {
		if o.Phase != v1alpha1.VolumePending {
			return authority.ErrUnchanged
		}
		volume.AdvanceEpoch(o, 1)
		return nil
	})
	if err != nil || o.Phase != v1alpha1.VolumePending {
		return err
	}
	place, err := s.placeOfClone(ctx, o, q.Catalogue().Keys != nil)
	if err != nil {
		return err
	}
	place.CheckFrozen = func(ctx context.Context) error { return s.checkCloneSize(ctx, a.CloneOf, o.Size) }
	d, err := s.cfg.Host.DiskForNew(ctx, &o)
	if err != nil {
		return err
	}
	id, err := q.Clone(ctx, d.Dir, place)
	if err != nil {
		return err
	}
	_, err = s.cfg.Host.Modify(ctx, o.Name, func(o *v1alpha1.Volume) error {
		if o.Phase != v1alpha1.VolumePending {
			return authority.ErrUnchanged
		}
		o.KeyID = place.Keys.ID()
		volume.Join(o, v1alpha1.Member{Replica: id.String(), Node: s.cfg.Node, Disk: d.Name})
		return nil
	})
	return err
}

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

func (s *Service) placeOfClone(ctx context.Context, o v1alpha1.Volume, encrypted bool) (p snapshot.Place, err error) {
	p = snapshot.Place{FS: s.cfg.FS, Tenant: s.cfg.Tenant, Volume: o.Name, UID: o.UID, Rand: s.cfg.Rand, Logger: s.cfg.Logger}
	if p.Group, err = diskdir.ParseID(o.Group); err != nil || !encrypted {
		return p, err
	}
	key, err := s.cfg.Relay.Key(ctx, o.Name)
	if err == nil {
		p.Keys, err = seal.New(key, s.cfg.Tenant)
	}
	return p, err
}
