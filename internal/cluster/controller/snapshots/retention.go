package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// pruneIfFull applies the retention of a series once a minute while one of its snapshots waits for space
// in the bucket. Otherwise lowering the retention could not free any, because pruning follows a stored
// snapshot.
func (r *runner) pruneIfFull(ctx context.Context, namespace, series string, made []*v1alpha1.Snapshot) {
	key := namespace + "/" + series
	i := slices.IndexFunc(made, func(s *v1alpha1.Snapshot) bool {
		return s.Status.Phase == v1alpha1.SnapshotUploading && s.Status.Reason == v1alpha1.SnapshotBucketFull
	})
	if i < 0 {
		r.pruned.Delete(key)
		return
	}
	if last, ok := r.pruned.Load(key); ok && time.Since(last.(time.Time)) < time.Minute {
		return
	}
	r.pruned.Store(key, time.Now())
	if err := r.prune(ctx, made[i]); err != nil && ctx.Err() == nil {
		r.Logger.Warn("cannot prune snapshots in a full bucket, retrying", "schedule", key, "err", err)
	}
}

// prune deletes the snapshots that the schedule of the given Snapshot no longer keeps. It deletes nothing
// if that schedule was removed.
func (r *runner) prune(ctx context.Context, s *v1alpha1.Snapshot) error {
	at, series := location{s.Namespace, s.Status.Class}, seriesOf(s)
	for name, class := range r.State().Classes {
		if schedule.ClassSeries(name) != series {
			continue
		}
		times, _ := spec.NewClassSchedule(class.Snapshots)
		if times == nil {
			return nil
		}
		deleted, err := r.inventory(at).PruneByVolume(ctx, inventory.Series{Name: series, Schedule: times}, r.affectedBy(s))
		r.reportPruning(ctx, s, "snapshots.retention of class "+name, deleted, err)
		return r.mirror(ctx, at)
	}
	o, err := r.scheduleOf(ctx, s)
	if o == nil {
		return err
	}
	times, problems := spec.NewSchedule(o)
	if len(problems) > 0 || o.Spec.Suspend {
		return nil
	}
	var deleted []string
	if series == o.Name {
		deleted, err = r.inventory(at).Prune(ctx, o.Name, times, r.localVolumes(s.Namespace))
	}
	if wholeNamespace(o.Spec.SnapshotSpec) {
		rest := inventory.Series{Name: schedule.RestSeries(o.Name), Beside: o.Name, Schedule: times}
		more, errRest := r.inventory(at).PruneByVolume(ctx, rest, r.affectedBy(s))
		deleted, err = append(deleted, more...), errors.Join(err, errRest)
	}
	r.reportPruning(ctx, o, "spec.keep", deleted, err)
	return r.mirror(ctx, at)
}

// scheduleOf returns the SnapshotSchedule that has created a Snapshot, or nil.
func (r *runner) scheduleOf(ctx context.Context, s *v1alpha1.Snapshot) (*v1alpha1.SnapshotSchedule, error) {
	var all v1alpha1.List[v1alpha1.SnapshotSchedule]
	err := r.Cached.List(ctx, &all, client.InNamespace(s.Namespace))
	for i := range all.Items {
		if o := &all.Items[i]; o.Name == seriesOf(s) || schedule.RestSeries(o.Name) == seriesOf(s) {
			return o, nil
		}
	}
	return nil, err
}

func (r *runner) localVolumes(namespace string) inventory.Local {
	local := inventory.Local{}
	for _, o := range r.State().Volumes {
		if o.Namespace == namespace {
			local[pack.Volume(o.ID())] = inventory.LocalVolume{MultiSite: volume.ActivityOf(o).Fenced}
		}
	}
	return local
}

// affectedBy selects the groups to prune among those of this cluster. After a Snapshot is stored, these are
// the groups of its volumes, so that the snapshots of one run do not all delete the same groups, and a class
// does not delete those of another class. While the bucket is full, it selects all of them.
func (r *runner) affectedBy(s *v1alpha1.Snapshot) func(inventory.Group) bool {
	local := r.localVolumes(s.Namespace)
	return func(g inventory.Group) bool {
		return local.Owns(g) && (s.Status.Phase != v1alpha1.SnapshotStored ||
			slices.ContainsFunc(s.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return g.Has(pack.Volume(v.ID)) }))
	}
}

func (r *runner) reportPruning(ctx context.Context, o rules.Object, setting string, deleted []string, err error) {
	if err != nil {
		r.warn(ctx, o, "PruneFailed", fmt.Errorf("cannot prune snapshots, retrying after the next snapshot: %w", err))
	}
	for _, name := range deleted {
		r.Record(ctx, o, rules.Event{Reason: "SnapshotDeleted", Message: name + " was pruned according to " + setting})
	}
}

// pruneByClass applies snapshots.keep after a Snapshot without a schedule is stored. Each volume follows its
// own class, because a group can span classes. A volume that is not in this cluster keeps everything.
func (r *runner) pruneByClass(ctx context.Context, stored *v1alpha1.Snapshot) error {
	state, keeps := r.State(), map[string]int{}
	for _, o := range state.Volumes {
		if keep := state.Classes[o.Spec.Class].Snapshots.Keep; o.Namespace == stored.Namespace && keep != nil && *keep > 0 {
			keeps[o.ID()] = *keep
		}
	}
	if !slices.ContainsFunc(stored.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return keeps[v.ID] > 0 }) {
		return nil
	}
	at := location{stored.Namespace, stored.Status.Class}
	keep := func(id string) int { return cmp.Or(keeps[id], math.MaxInt) }
	deleted, err := r.inventory(at).PruneUnscheduled(ctx, keep, r.affectedBy(stored))
	r.reportPruning(ctx, stored, "snapshots.keep in the classes of its volumes", deleted, err)
	return r.mirror(ctx, at)
}
