package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/volume"
)

// coverageEvery is how often a namespace is checked for changes that cause no event, such as new volumes.
const coverageEvery = 30 * time.Second

// coverage is one reconciliation of the backups of a namespace. All objects belong to the cache.
//
//  1. For each workload whose class has a schedule, it creates a Snapshot if one is due, or if the last
//     one has failed (classschedule.go). The ordinary reconciler takes and prunes these Snapshots.
//  2. It updates status.backup of each Volume (recoverypoint.go).
//  3. It removes old failed Snapshots of single workloads, and prunes if the bucket is full.
//
// The name of a Snapshot follows from its scheduled time and its workload, so a stale cache or a
// crash between steps 1 and 2 does not take a snapshot twice.
type coverage struct {
	*runner
	state     *rules.State
	now       time.Time
	volumes   []*v1alpha1.VolumeObject // sorted by name, as are the next two
	snapshots []*v1alpha1.Snapshot
	schedules []*v1alpha1.SnapshotSchedule

	byMember map[string][]*v1alpha1.Snapshot // by the ID of a volume, or by its name in the spec
	classes  map[string]classSchedule        // see scheduleOfClass
	started  map[string]time.Time            // by volume ID: the scheduled time of the Snapshot of step 1
	wait     time.Duration                   // until the next reconciliation
}

// tenant is the key of the coverage loop: a namespace.
type tenant string

// Tenant returns the namespace whose workers reconcile the key.
func (t tenant) Tenant() string { return string(t) }

func (r *runner) reconcileCoverage(ctx context.Context, namespace tenant) (reconcile.Result, error) {
	c, err := r.readCoverage(ctx, namespace)
	if err != nil {
		return reconcile.Result{}, err
	}
	err = c.startDue(ctx)
	for _, o := range c.volumes {
		if status := c.backupStatus(o); !equality.Semantic.DeepEqual(status, o.Status.Backup) {
			next := o.DeepCopy()
			next.Status.Backup = status
			err = errors.Join(err, client.IgnoreNotFound(r.Live.Update(ctx, next)))
		}
	}
	c.tidy(ctx, namespace)
	if !slices.ContainsFunc(c.volumes, func(o *v1alpha1.VolumeObject) bool { return hasBackups(c.state, o) }) {
		c.wait = 0
	}
	return reconcile.Result{RequeueAfter: c.wait}, err
}

func (r *runner) readCoverage(ctx context.Context, namespace tenant) (*coverage, error) {
	var (
		volumes   v1alpha1.VolumeObjectList
		snapshots v1alpha1.List[v1alpha1.Snapshot]
		schedules v1alpha1.List[v1alpha1.SnapshotSchedule]
	)
	in := client.InNamespace(namespace)
	if err := cmp.Or(r.Cached.List(ctx, &volumes, in), r.Cached.List(ctx, &snapshots, in), r.Cached.List(ctx, &schedules, in)); err != nil {
		return nil, fmt.Errorf("read the backups of namespace %s: %w", namespace, err)
	}
	c := &coverage{runner: r, state: r.State(), now: time.Now(), wait: coverageEvery,
		volumes: byName(volumes.Items), snapshots: byName(snapshots.Items), schedules: byName(schedules.Items),
		byMember: map[string][]*v1alpha1.Snapshot{}, classes: map[string]classSchedule{}, started: map[string]time.Time{}}
	for _, s := range c.snapshots {
		keys := slices.Clone(s.Spec.AllClaims())
		if len(s.Status.Volumes) > 0 {
			keys = nil
		}
		for _, m := range s.Status.Volumes {
			keys = append(keys, m.ID)
		}
		for _, key := range keys {
			c.byMember[key] = append(c.byMember[key], s)
		}
	}
	return c, nil
}

func byName[T any, P interface {
	*T
	GetName() string
}](items []T) []P {
	all := make([]P, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	slices.SortFunc(all, func(a, b P) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return all
}

// snapshotsOf returns the Snapshots that have a volume, and those that name it but are pending or have failed.
func (c *coverage) snapshotsOf(o *v1alpha1.VolumeObject) []*v1alpha1.Snapshot {
	return slices.Concat(c.byMember[o.ID()], c.byMember[nameOf(c.state, o)])
}

// tidy is step 3. Its failures are retried with the next reconciliation.
func (c *coverage) tidy(ctx context.Context, namespace tenant) {
	bySeries, failures := map[string][]*v1alpha1.Snapshot{}, map[[2]string]int{}
	newestFirst := slices.SortedStableFunc(slices.Values(c.snapshots), func(a, b *v1alpha1.Snapshot) int {
		return b.CreationTimestamp.Compare(a.CreationTimestamp.Time)
	})
	for _, s := range newestFirst {
		if !schedule.PerWorkload(seriesOf(s)) {
			continue
		}
		bySeries[seriesOf(s)] = append(bySeries[seriesOf(s)], s)
		if s.Status.Phase != v1alpha1.SnapshotFailed || len(s.Spec.Claims) == 0 {
			continue
		}
		key := [2]string{seriesOf(s), s.Spec.Claims[0]}
		if failures[key]++; failures[key] > keptFailures {
			_ = c.deleteObject(ctx, s)
		}
	}
	for _, series := range slices.Sorted(maps.Keys(bySeries)) {
		c.pruneIfFull(ctx, string(namespace), series, bySeries[series])
	}
}

// hasBackups reports whether a volume's status.backup can be anything but empty without a new Snapshot or
// SnapshotSchedule.
func hasBackups(s *rules.State, o *v1alpha1.VolumeObject) bool {
	if o.Status.Backup != (v1alpha1.BackupStatus{}) {
		return true
	}
	class := s.Classes[o.Spec.Class]
	return (class.Bucket.URL != "" || class.Snapshots.Schedule != "") && volume.NeedsBackup(o)
}

// coverageEvents reports the namespaces whose Snapshots, schedules or classes have changed.
func (r *runner) coverageEvents(set *loops.Set) []source.TypedSource[tenant] {
	trigger := loops.NewTrigger(set, func(s *rules.State) map[tenant]bool {
		namespaces := map[tenant]bool{}
		for _, o := range s.Volumes {
			if !namespaces[tenant(o.Namespace)] && hasBackups(s, o) {
				namespaces[tenant(o.Namespace)] = true
			}
		}
		return namespaces
	})
	var before map[string]v1alpha1.VolumeClassSpec
	set.Observe(func(s *rules.State) {
		r.led.CompareAndSwap(nil, new(time.Now()))
		same := func(a, b v1alpha1.VolumeClassSpec) bool {
			return a.Snapshots.Schedule == b.Snapshots.Schedule && a.Snapshots.TimeZone == b.Snapshots.TimeZone
		}
		if !maps.EqualFunc(before, s.Classes, same) {
			trigger.Repeat(func(tenant) bool { return true })
		}
		before = s.Classes
	})
	return []source.TypedSource[tenant]{trigger,
		source.TypedKind(r.Cached, &v1alpha1.Snapshot{}, namespaceOf[*v1alpha1.Snapshot]()),
		source.TypedKind(r.Cached, &v1alpha1.SnapshotSchedule{}, namespaceOf[*v1alpha1.SnapshotSchedule]())}
}

func namespaceOf[T client.Object]() handler.TypedEventHandler[T, tenant] {
	return handler.TypedEnqueueRequestsFromMapFunc(func(_ context.Context, o T) []tenant { return []tenant{tenant(o.GetNamespace())} })
}
