package dev

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/webhook/spec"
)

// followClassSchedules takes the scheduled snapshots of all VolumeClasses from the time that up is
// closed until ctx is done.
func (s *supervisor) followClassSchedules(ctx context.Context, up <-chan struct{}) {
	var running sync.WaitGroup
	defer running.Wait()
	for name, class := range s.cfg.Classes {
		times, _ := spec.NewClassSchedule(class.Scheduled) // injection has rejected invalid ones
		if times == nil {
			continue
		} else if s.cfg.Bucket == nil {
			s.cfg.Log.Warn("ignoring snapshots.schedule", "class", name, "err", errNoBucket)
			continue
		}
		series := inventory.Series{Name: schedule.ClassSeries(name), Schedule: times}
		running.Go(func() {
			s.whenDue(ctx, up, series.Name, times, func(at time.Time) {
				workloads := s.workloadsOf(name)
				for _, first := range slices.Sorted(maps.Keys(workloads)) {
					running.Go(func() { s.snapshotWorkload(ctx, series, at, workloads[first]) })
				}
			})
		})
	}
}

// podVolumes holds the volumes that one scheduled snapshot has.
type podVolumes struct {
	namespace string
	volumes   []string
}

// workloadsOf returns, by the title of a pod, the pod's volumes of a class and of other scheduled classes. A
// shared volume belongs to its first pod.
func (s *supervisor) workloadsOf(class string) map[string]podVolumes {
	all, taken := map[string]podVolumes{}, map[string]bool{}
	for _, p := range s.pods() {
		p := p.wanted()
		w, due := podVolumes{namespace: p.namespace}, false
		for _, v := range p.spec.Served() {
			if name := p.object(v.Name); s.cfg.Classes[v.Class].Scheduled.Schedule != "" && !taken[title(p.namespace, name)] {
				w.volumes, taken[title(p.namespace, name)], due = append(w.volumes, name), true, due || v.Class == class
			}
		}
		if due {
			all[p.title] = w
		}
	}
	return all
}

func (s *supervisor) snapshotWorkload(ctx context.Context, series inventory.Series, at time.Time, w podVolumes) {
	name := schedule.Attempt{At: at}.Name(series.Name, slices.Min(w.volumes))
	if !backoff.Sleep(ctx, series.Schedule.Stagger(at, title(w.namespace, w.volumes[0]))) {
		return
	}
	g, log := s.takeScheduled(ctx, w.namespace, inventory.Group{Name: name, Schedule: series.Name}, v1alpha1.SnapshotSpec{Volumes: w.volumes})
	if g == nil {
		return
	}
	storeScheduled(ctx, g, log, func() ([]string, error) {
		return g.Inventory.PruneByVolume(ctx, series, func(old inventory.Group) bool {
			return slices.ContainsFunc(g.Members, func(m inventory.Member) bool { return old.Has(m.ID) })
		})
	})
}
