package snapshots

import (
	"cmp"
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/webhook/spec"
)

// keptFailures is how many of a schedule's failed Snapshots are kept for inspection.
const keptFailures = 3

func (r *runner) reconcileSchedule(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &v1alpha1.SnapshotSchedule{}
	err := r.Cached.Get(ctx, req.NamespacedName, o)
	if since := cmp.Or(o.Status.LastSuccessfulTime, o.CreationTimestamp); err == nil && !o.Spec.Suspend {
		r.Metrics.lastSuccess.WithLabelValues(o.Namespace, o.Name).Set(float64(since.Unix()))
	} else {
		r.Metrics.lastSuccess.DeleteLabelValues(req.Namespace, req.Name)
	}
	var all v1alpha1.List[v1alpha1.Snapshot]
	if err == nil {
		err = r.Cached.List(ctx, &all, client.InNamespace(req.Namespace))
	}
	if err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var made []*v1alpha1.Snapshot
	for i := range all.Items {
		if all.Items[i].Labels[v1alpha1.LabelSchedule] == o.Name {
			made = append(made, &all.Items[i])
		}
	}
	return reconcile.Result{RequeueAfter: r.nextCheck(o)}, r.followSchedule(ctx, o, made)
}

// nextCheck returns the time until a schedule is due, but at most the minute of pruneIfFull. If the
// schedule is due already, the change of a Snapshot or of its status triggers the next check.
func (r *runner) nextCheck(o *v1alpha1.SnapshotSchedule) time.Duration {
	if times, _, problems := r.Schedules.timesOf(o); len(problems) == 0 {
		if wait := time.Until(times.Next(cmp.Or(o.Status.LastScheduleTime, o.CreationTimestamp).Time)); wait > 0 {
			return min(wait, time.Minute)
		}
	}
	return time.Minute
}

// followSchedule creates a Snapshot if one is due, and updates the schedule's status. made lists
// the schedule's Snapshots. All of these objects belong to the cache and must not be modified.
func (r *runner) followSchedule(ctx context.Context, o *v1alpha1.SnapshotSchedule, made []*v1alpha1.Snapshot) error {
	status, untaken := o.Status, false
	var failures []*v1alpha1.Snapshot
	for _, s := range made {
		switch {
		case s.Status.Phase == v1alpha1.SnapshotStored && s.Status.Time.After(status.LastSuccessfulTime.Time):
			status.LastSuccessfulTime = s.Status.Time
		case s.Status.Phase == v1alpha1.SnapshotFailed:
			failures = append(failures, s)
		case !finished(s) && s.Status.Phase != v1alpha1.SnapshotUploading:
			untaken = true
		}
	}
	times, note, problems := r.Schedules.timesOf(o)
	tooMany, err := r.checkCount(ctx, o)
	if err != nil {
		return err
	}
	problems = append(problems, tooMany...)
	err = spec.Join(problems)
	if err == nil && !o.Spec.Suspend && !untaken {
		if at, due := times.Due(cmp.Or(status.LastScheduleTime, o.CreationTimestamp).Time, time.Now()); due {
			if err = r.create(ctx, o, at, failures); err == nil {
				status.LastScheduleTime = metav1.NewTime(at)
			}
		}
	}
	r.pruneIfFull(ctx, o.Namespace, o.Name, made)
	latest, failed := lastProblem(made)
	if err != nil {
		latest, failed = rules.OneLine(err), true
	}
	status.Message = cmp.Or(latest, note)
	if status = withReady(o, status, len(problems) > 0, failed); !equality.Semantic.DeepEqual(status, o.Status) {
		next := o.DeepCopy()
		next.Status = status
		if err := r.Live.Status().Update(ctx, next); err != nil {
			return err
		}
	}
	if failed && status.Message != o.Status.Message {
		r.Record(ctx, o, rules.Event{Warning: true, Reason: "ScheduleFailed", Message: status.Message})
	} else if note != "" && status.Message == note && o.Status.Message == "" {
		r.Record(ctx, o, rules.Event{Warning: true, Reason: "ScheduleSlowed", Message: note})
	}
	if len(problems) > 0 {
		return nil
	}
	return err
}

// lastProblem examines a schedule's Snapshots since its last stored one. It returns the newest
// failure, or otherwise what the newest pending Snapshot is waiting for.
func lastProblem(made []*v1alpha1.Snapshot) (text string, failed bool) {
	// Sort newest first. The names contain the scheduled time.
	slices.SortFunc(made, func(a, b *v1alpha1.Snapshot) int { return cmp.Compare(b.Name, a.Name) })
	for _, s := range made {
		switch {
		case s.Status.Phase == v1alpha1.SnapshotStored:
			return text, false
		case s.Status.Phase == v1alpha1.SnapshotFailed:
			return s.Name + " has failed: " + s.Status.Message, true
		case s.Status.Message != "" && text == "":
			text = s.Name + ": " + s.Status.Message
		}
	}
	return text, false
}

// create creates a scheduled Snapshot and deletes old failed ones. The Snapshot has no owner
// reference, so that it outlives its schedule.
func (r *runner) create(ctx context.Context, o *v1alpha1.SnapshotSchedule, at time.Time,
	failures []*v1alpha1.Snapshot) error {
	err := client.IgnoreAlreadyExists(r.Live.Create(ctx, &v1alpha1.Snapshot{Spec: o.DeepCopy().Spec.SnapshotSpec,
		Namespace: o.Namespace, Name: schedule.SnapshotName(o.Name, at),
		Labels: map[string]string{v1alpha1.LabelSchedule: o.Name}}))
	slices.SortFunc(failures, func(a, b *v1alpha1.Snapshot) int { return cmp.Compare(a.Name, b.Name) })
	for _, old := range failures[:max(0, len(failures)-keptFailures)] {
		_ = r.deleteObject(ctx, old) // retried with the next snapshot
	}
	return err
}
