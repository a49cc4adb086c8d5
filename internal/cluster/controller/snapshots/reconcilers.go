package snapshots

import (
	"context"
	"maps"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
)

// AddLoops adds the reconcilers of Snapshots, schedules and recovery points, and the one that lists the
// snapshots in the buckets. The returned function has the buckets of a namespace listed again.
func AddLoops(set *loops.Set, cfg Config) (listAgain func(namespace string)) {
	r := &runner{Config: cfg, imports: loops.NewTrigger(set, locationsInUse)}
	loops.Add(set, "snapshot", loops.ManyWorkers, r.reconcileSnapshot, r.snapshotEvents())
	loops.Add(set, "schedule", loops.FewWorkers, r.reconcileSchedule, r.scheduleEvents()...)
	loops.Add(set, "coverage", loops.FewWorkers, r.reconcileCoverage, r.coverageEvents(set)...)
	set.Observe(cfg.Metrics.volumes.state.Store)
	r.imports.Poll("import", loops.FewWorkers, 0, r.mirror)
	loops.NewTrigger(set, inheritingLocations).Poll("inherit", loops.FewWorkers, 0, r.mirror)
	loops.NewTrigger(set, restoredLocations).Poll("restored", loops.FewWorkers, 0, r.mirror)
	return r.listAgain
}

func (r *runner) listAgain(namespace string) {
	r.imports.Repeat(func(at location) bool { return at.namespace == namespace })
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
		return []reconcile.Request{{Namespace: o.Namespace, Name: o.Labels[v1alpha1.LabelSchedule]}}
	}
	return []source.Source{
		source.Kind(r.Cached, &v1alpha1.SnapshotSchedule{}, &handler.TypedEnqueueRequestForObject[*v1alpha1.SnapshotSchedule]{}),
		source.Kind(r.Cached, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(scheduleOf))}
}
