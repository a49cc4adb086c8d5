package dev

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/webhook/spec"
)

// checkSnapshots rejects SnapshotSchedules and "from" annotations that could never succeed.
func (s *supervisor) checkSnapshots(ctx context.Context) error {
	for _, o := range s.cfg.Schedules {
		switch _, err := group.Select(o.Spec.SnapshotSpec, s.groupPods(ctx, o.Namespace)); {
		case o.Spec.Suspend:
		case err != nil:
			return fmt.Errorf("SnapshotSchedule %s: %w", o.Name, err)
		case s.cfg.Bucket == nil:
			return fmt.Errorf("SnapshotSchedule %s: %w", o.Name, errNoBucket)
		case len(o.Spec.Hooks.Before)+len(o.Spec.Hooks.After) > 0 && !s.cfg.AllowHooks:
			return fmt.Errorf("SnapshotSchedule %s has hooks, which would run as root on this machine: "+
				"review them, then add --allow-hooks", o.Name)
		}
	}
	for _, p := range s.pods() {
		for _, v := range p.spec.Volumes {
			if err := s.checkFrom(ctx, &p.podSpec, v); err != nil {
				return fmt.Errorf("pod %s: %s.remora.dev/from %q: %w", p.title, v.Name, v.Bucket.From, err)
			}
		}
	}
	return nil
}

var errNoBucket = errors.New("a bucket is required; start remora dev with --bucket URL, or use make dev")

// checkFrom verifies that the snapshot named by a new volume's "from" annotation exists. If the
// bucket does not respond in time, the check is left to the sidecar.
func (s *supervisor) checkFrom(ctx context.Context, p *podSpec, v spec.Volume) error {
	if v.Bucket.From == "" {
		return nil
	}
	name, objects := p.object(v.Name), s.volumeStore(p.namespace)
	// A missing Volume object also has the phase Pending.
	if o, _ := objects.Get(ctx, name); o.Phase != v1alpha1.VolumePending {
		return nil
	} else if s.cfg.Bucket == nil {
		return errNoBucket
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	from, err := spec.ParseFrom(v.Bucket.From)
	if err != nil {
		return err
	}
	// If the object is missing, its empty name matches no volume.
	o, _ := objects.Get(ctx, from.Volume)
	_, err = resolve.From(ctx, Inventory(string(s.layout), p.namespace, s.cfg.Bucket.Objects), name, from,
		inventory.Volume{Name: o.Name, ID: pack.Volume(o.UID), KeyID: o.KeyID})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// followSchedule takes the snapshots of a SnapshotSchedule from the time that up is closed until
// ctx is done.
func (s *supervisor) followSchedule(ctx context.Context, o v1alpha1.SnapshotSchedule, up <-chan struct{}) {
	times, problems := spec.NewSchedule(&o)
	// Injection has already rejected invalid schedules.
	if len(problems) > 0 || o.Spec.Suspend {
		return
	}
	var uploads sync.WaitGroup
	defer uploads.Wait()
	// Concurrent prunes would delete the same snapshots, and retry each other's updates of the inventory.
	// A new snapshot also waits for a prune, so that snapshots are not added faster than they are deleted.
	var pruning sync.Mutex
	s.whenDue(ctx, up, title(o.Namespace, o.Name), times, func(at time.Time) {
		pruning.Lock()
		g, log := s.takeScheduled(ctx, o.Namespace, inventory.Group{Name: schedule.SnapshotName(o.Name, at), Schedule: o.Name}, o.Spec.SnapshotSpec)
		pruning.Unlock()
		if g == nil {
			return
		}
		uploads.Go(func() {
			storeScheduled(ctx, g, log, func() ([]string, error) {
				pruning.Lock()
				defer pruning.Unlock()
				return s.prune(ctx, g, times)
			})
		})
	})
}

// whenDue calls run at each scheduled time, from the time that up is closed until ctx is done.
func (s *supervisor) whenDue(ctx context.Context, up <-chan struct{}, name string, times *schedule.Schedule, run func(at time.Time)) {
	select {
	case <-ctx.Done():
		return
	case <-up:
	}
	last := time.Now()
	s.cfg.Log.Info("snapshots are scheduled", "schedule", name, "first", times.Next(last))
	for ctx.Err() == nil {
		if at, due := times.Due(last, time.Now()); due {
			last = at
			run(at)
		} else { // wake up at least every minute, because timers pause while a laptop is suspended
			backoff.Sleep(ctx, min(time.Until(at), time.Minute))
		}
	}
}

// takeScheduled freezes a scheduled snapshot. It logs a failure, and then returns nil.
func (s *supervisor) takeScheduled(ctx context.Context, namespace string, named inventory.Group, of v1alpha1.SnapshotSpec,
) (*group.Snapshot, *slog.Logger) {
	log := s.cfg.Log.With("snapshot", title(namespace, named.Name))
	g := &group.Snapshot{Group: named, Inventory: Inventory(string(s.layout), namespace, s.cfg.Bucket.Objects),
		Warn: func(err error) { log.Warn("non-fatal error during a scheduled snapshot", "err", err) }}
	if err := TakeGroup(ctx, string(s.layout), of, g); err != nil {
		log.Error("cannot take a scheduled snapshot; skipping it", "err", err)
		return nil, log
	}
	return g, log
}

func storeScheduled(ctx context.Context, g *group.Snapshot, log *slog.Logger, prune func() (deleted []string, _ error)) {
	if err := StoreGroup(ctx, g); err != nil {
		log.Error("cannot upload a scheduled snapshot; discarding it", "err", err)
		return
	}
	deleted, err := prune()
	log.Info("scheduled snapshot stored", "consistency", g.Consistency, "deleted", deleted)
	if err != nil && ctx.Err() == nil {
		log.Warn("cannot prune old snapshots; retrying after the next snapshot", "err", err)
	}
}

// prune applies the retention of the SnapshotSchedule that has taken a group.
func (s *supervisor) prune(ctx context.Context, g *group.Snapshot, times *schedule.Schedule) (deleted []string, _ error) {
	volumes, err := s.volumeStore(g.Inventory.Tenant).List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the volumes: %w", err)
	}
	local := inventory.Local{}
	for _, v := range volumes {
		local[pack.Volume(v.UID)] = inventory.LocalVolume{}
	}
	return g.Inventory.Prune(ctx, g.Schedule, times, local)
}
