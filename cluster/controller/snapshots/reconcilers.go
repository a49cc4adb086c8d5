package snapshots

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/internal/colddata"
	"github.com/remora-storage/remora/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/cluster/controller/internal/keyrotation"
	"github.com/remora-storage/remora/cluster/controller/internal/revert"
	"github.com/remora-storage/remora/cluster/controller/internal/standby"
	"github.com/remora-storage/remora/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/readbudget"
)

const (
	// A Snapshot occupies a worker until its upload ends, which can take hours. One namespace gets
	// at most an eighth of each pool.
	snapshotWorkers = 1024
	otherWorkers    = 32
	// A failed reconciliation is retried after firstRetry, which doubles up to longestRetry.
	firstRetry   = 250 * time.Millisecond
	longestRetry = 10 * time.Second
)

// Run waits for the first State, and then runs the reconcilers until ctx is canceled. They include
// those of packages datasource, revert, standby, colddata and keyrotation, which share its access to the
// buckets and its memory budget.
func Run(ctx context.Context, cfg Config) error {
	r := &runner{Config: cfg, imports: newStateSource(locationsInUse), memory: readbudget.New()}
	defer r.Metrics.lastSuccess.Reset()
	defer r.Metrics.bucketUp.Reset()
	defer r.Metrics.standby.State.Store(nil)
	cold := r.coldData()
	keys := keyrotation.New(keyrotation.Config{State: r.State, Inventory: r.inventoryOf, Record: r.recordClassEvent})
	checks := newStateSource(bucketSettings)
	unpins := newStateSource(colddata.PendingUnpins)
	purges := newStateSource(colddata.PendingPurges)
	rotations := newStateSource(keyrotation.Pending)
	sources := newStateSource(datasource.Pending)
	releases := newStateSource(datasource.Releasable)
	reverts := newStateSource(revert.Pending)
	standbys, promotions := newStateSource(standby.Pending), newStateSource(standby.Requested)
	all, ctx := errgroup.WithContext(ctx)
	start := sync.OnceFunc(func() {
		all.Go(func() error { return run(ctx, r, "snapshot", snapshotWorkers, r.reconcileSnapshot, r.snapshotEvents()) })
		all.Go(func() error { return run(ctx, r, "schedule", otherWorkers, r.reconcileSchedule, r.scheduleEvents()...) })
		all.Go(func() error { return r.imports.run(ctx, r, "import", otherWorkers, 0, r.mirror) })
		all.Go(func() error { return checks.run(ctx, r, "bucket-check", 1, checkEvery, r.checkBuckets) })
		all.Go(func() error { return unpins.run(ctx, r, "unpin", otherWorkers, longestRetry, cold.ReconcileUnpin) })
		all.Go(func() error { return purges.run(ctx, r, "purge", otherWorkers, longestRetry, cold.ReconcilePurge) })
		all.Go(func() error { return rotations.run(ctx, r, "rotate", otherWorkers, keyrotation.Every, keys.Reconcile) })
		all.Go(func() error { return r.runContents(ctx) })
		all.Go(func() error { return r.runGroupContents(ctx) })
		all.Go(func() error { return run(ctx, r, "revert", otherWorkers, r.reverter().Reconcile, reverts) })
		all.Go(func() error {
			return run(ctx, r, "standby", snapshotWorkers, r.standbys().Reconcile, standbys, promotions)
		})
		all.Go(func() error {
			return run(ctx, r, "source", snapshotWorkers, datasource.NewVolumes(r.dataSourceConfig()).Reconcile, sources, releases)
		})
	})
	for {
		select {
		case <-ctx.Done():
			return all.Wait()
		case s := <-cfg.States:
			r.state.Store(s)
			r.Metrics.standby.State.Store(s)
			start()
			for _, observe := range []func(*rules.State){r.imports.observe, checks.observe, unpins.observe, purges.observe,
				rotations.observe, sources.observe, releases.observe, reverts.observe, standbys.observe, promotions.observe} {
				observe(s)
			}
		}
	}
}

func (r *runner) reverter() *revert.Reconciler {
	return &revert.Reconciler{Config: revert.Config{Live: r.Live, Cached: r.Cached, State: r.State, Inventory: r.inventoryOf,
		Record: r.Record, Spans: r.Spans}}
}

func (r *runner) standbys() *standby.Reconciler {
	record := func(ctx context.Context, o rules.Object, e rules.Event) {
		if r.Record(ctx, o, e); e.Reason == standby.ReasonPromoted { // list the snapshots of the previous site
			r.imports.repeat(func(at location) bool { return at.namespace == o.GetNamespace() })
		}
	}
	return &standby.Reconciler{Config: standby.Config{Live: r.Live, Cached: r.Cached, Namespace: r.Namespace, State: r.State,
		Inventory: r.inventoryOf, Keys: r.Keys, Record: record, Spans: r.Spans}}
}

func (r *runner) coldData() *colddata.Reconciler {
	return colddata.New(colddata.Config{Live: r.Live, Cached: r.Cached, State: r.State, Inventory: r.inventoryOf, Spans: r.Spans})
}

// run runs one reconciler until ctx is canceled, with a pool of the given size.
func run[K comparable](ctx context.Context, r *runner, name string, size int, do reconcile.TypedFunc[K],
	sources ...source.TypedSource[K],
) error {
	if r.Schedule != nil {
		return startSources(ctx, workers.Forward(name, do, r.Schedule), sources)
	}
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[K](firstRetry, longestRetry))
	context.AfterFunc(ctx, queue.ShutDown)
	if err := startSources(ctx, queue, sources); err != nil {
		return err
	}
	workers.Run(ctx, workers.Config[K]{Queue: queue, Workers: size, Reconcile: do, Memory: r.memory,
		NamespaceOf: func(ctx context.Context, key K) string { return r.tenantOf(ctx, key) },
		Failed: func(key K, err error) {
			if errors.Is(err, workers.ErrPanic) {
				r.Logger.Error("snapshot task panicked, retrying", "task", name, "of", fmt.Sprint(key), "err", err)
			} else if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
				r.Logger.Warn("snapshot task failed, retrying", "task", name, "of", fmt.Sprint(key), "err", message(err))
			}
		}})
	return nil
}

// startSources makes the sources add their keys to a queue, and waits for the keys of existing objects.
func startSources[K comparable](ctx context.Context, queue workqueue.TypedRateLimitingInterface[K],
	sources []source.TypedSource[K],
) error {
	for _, s := range sources {
		if err := s.Start(ctx, queue); err != nil {
			return err
		}
		if watch, ok := s.(source.TypedSyncingSource[K]); ok {
			if err := watch.WaitForSync(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// snapshotEvents reports the changes that give a Snapshot new work, and interrupts the work on a
// Snapshot that is no longer wanted.
func (r *runner) snapshotEvents() source.Source {
	type object = *v1alpha1.Snapshot
	interrupt := func(uid types.UID) {
		if cancel, ok := r.active.Load(uid); ok {
			cancel.(context.CancelCauseFunc)(errSnapshotDeleted)
		}
	}
	return source.Kind(r.Cached, &v1alpha1.Snapshot{}, &handler.TypedEnqueueRequestForObject[object]{},
		predicate.TypedFuncs[object]{
			DeleteFunc: func(e event.TypedDeleteEvent[object]) bool { interrupt(e.Object.UID); return false },
			UpdateFunc: func(e event.TypedUpdateEvent[object]) bool {
				was, now := e.ObjectOld, e.ObjectNew
				if was.UID != now.UID || deleteRequested(now) && !finished(now) {
					interrupt(was.UID)
				}
				return was.UID != now.UID || was.Status.Phase != now.Status.Phase || !maps.Equal(was.Annotations, now.Annotations)
			}})
}

// scheduleEvents reports the changes of schedules and of their Snapshots.
func (r *runner) scheduleEvents() []source.Source {
	scheduleOf := func(_ context.Context, o *v1alpha1.Snapshot) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: client.ObjectKey{Namespace: o.Namespace, Name: o.Labels[v1alpha1.LabelSchedule]}}}
	}
	return []source.Source{
		source.Kind(r.Cached, &v1alpha1.SnapshotSchedule{}, &handler.TypedEnqueueRequestForObject[*v1alpha1.SnapshotSchedule]{}),
		source.Kind(r.Cached, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(scheduleOf))}
}
