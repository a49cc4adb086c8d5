package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	// A failed Snapshot is retried after firstRetry, which doubles up to longestRetry.
	firstRetry   = 10 * time.Second
	longestRetry = time.Hour
	// separateAfter is the number of failures after which a shared volume no longer links the volumes of
	// its pods, so that one broken pod does not keep the others from being snapshotted.
	separateAfter = 2
)

// classSchedule is the schedule of a VolumeClass. It is zero if the class has none.
type classSchedule struct {
	series  string
	times   *schedule.Schedule // nil if the schedule is invalid
	problem error              // why the schedule takes no snapshots
}

func (s classSchedule) runs() bool { return s.times != nil && s.problem == nil }

func (c *coverage) scheduleOfClass(name string) classSchedule {
	class := c.state.Classes[name]
	s, parsed := c.classes[name]
	if parsed || class.Snapshots.Schedule == "" {
		return s
	}
	times, problems := spec.NewClassSchedule(class.Snapshots)
	s = classSchedule{series: schedule.ClassSeries(name), times: times}
	if times == nil {
		s.problem = fmt.Errorf("VolumeClass %s is invalid: %w", name, spec.Join(problems))
	} else if times.SlowTo(c.Schedules.MinInterval); class.Bucket.URL == "" {
		s.problem = fmt.Errorf("VolumeClass %s has a schedule, but no bucket; fix: add spec.bucket to the class, and restart the workload", name)
	}
	c.classes[name] = s
	return s
}

// startDue creates the Snapshots that the schedules of the classes call for. A Snapshot also has the
// workload's volumes of other scheduled classes, so that the volumes of a pod share a point in time.
func (c *coverage) startDue(ctx context.Context) (err error) {
	scheduled := slices.DeleteFunc(slices.Clone(c.volumes), func(o *v1alpha1.VolumeObject) bool {
		return !volume.NeedsBackup(o) || !c.scheduleOfClass(o.Spec.Class).runs()
	})
	for _, w := range workloadsOf(c.state, scheduled, false) {
		parts := []workload{w}
		if slices.ContainsFunc(w, func(o *v1alpha1.VolumeObject) bool { return c.failures(o) >= separateAfter }) {
			parts = workloadsOf(c.state, w, true)
		}
		for _, part := range parts {
			for _, class := range part.classes() {
				if next, due := c.nextAttempt(part, class); due {
					err = errors.Join(err, c.start(ctx, part, class, next))
				}
			}
		}
	}
	return err
}

// failures returns how many of a volume's attempts in a row have failed.
func (c *coverage) failures(o *v1alpha1.VolumeObject) int {
	switch last, snapshot := c.lastAttempt(o, c.scheduleOfClass(o.Spec.Class).series); {
	case snapshot == nil || snapshot.Status.Phase == v1alpha1.SnapshotStored:
		return 0
	case snapshot.Status.Phase == v1alpha1.SnapshotFailed:
		return last.Retry + 1
	default:
		return last.Retry
	}
}

func (w workload) classes() (names []string) {
	for _, o := range w {
		names = append(names, o.Spec.Class)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// nextAttempt returns the attempt that any of a workload's volumes of a class is due for. If there is
// none, it makes the next reconciliation come in time.
func (c *coverage) nextAttempt(w workload, class string) (next schedule.Attempt, due bool) {
	s := c.scheduleOfClass(class)
	for _, o := range w {
		if o.Spec.Class != class || o.Status.Backup.LastScheduleTime.IsZero() {
			continue // step 2 has yet to record when the schedule began
		}
		a, start := c.nextAttemptOf(o, s, w[0].ID())
		if start.After(c.now) {
			c.wait = min(c.wait, start.Sub(c.now))
		} else if !start.IsZero() && (!due || compareAttempts(a, next) > 0) {
			next, due = a, true
		}
	}
	return next, due
}

// nextAttemptOf returns a volume's next attempt and its start, which is zero while the volume waits for
// its last Snapshot to be taken. key determines the start within a run.
func (c *coverage) nextAttemptOf(o *v1alpha1.VolumeObject, s classSchedule, key string) (schedule.Attempt, time.Time) {
	last, snapshot := c.lastAttempt(o, s.series)
	if snapshot != nil && !finished(snapshot) && snapshot.Status.Phase != v1alpha1.SnapshotUploading {
		return last, time.Time{}
	}
	next := schedule.Attempt{At: s.times.Latest(last.At, c.now)}
	if snapshot != nil && snapshot.Status.Phase == v1alpha1.SnapshotFailed {
		next.Retry = last.Retry + 1
		retry := snapshot.CreationTimestamp.Add(min(firstRetry<<min(last.Retry, 16), longestRetry))
		if next.At.After(latest(retry, c.now)) {
			return schedule.Attempt{At: last.At, Retry: next.Retry}, retry
		}
	}
	if next.At.IsZero() {
		return last, time.Time{}
	}
	// After an outage of the controller, the missed snapshots are spread over a shorter time.
	stagger := s.times.Stagger(next.At, key)
	return next, latest(next.At.Add(stagger), cmp.Or(c.led.Load(), new(time.Time)).Add(stagger/10))
}

// lastAttempt returns a volume's newest attempt in a series, and its Snapshot unless that was deleted.
func (c *coverage) lastAttempt(o *v1alpha1.VolumeObject, series string) (last schedule.Attempt, snapshot *v1alpha1.Snapshot) {
	last.At = o.Status.Backup.LastScheduleTime.Time
	for _, s := range c.snapshotsOf(o) {
		a, ok := schedule.ParseAttempt(series, s.Name)
		// Anyone who can create Snapshots can choose such a name, so one in the future must not stop the schedule.
		if ok && seriesOf(s) == series && !a.At.After(c.now) && compareAttempts(a, last) >= 0 {
			last, snapshot = a, s
		}
	}
	return last, snapshot
}

func compareAttempts(a, b schedule.Attempt) int {
	return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Retry, b.Retry))
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func (c *coverage) start(ctx context.Context, w workload, class string, a schedule.Attempt) error {
	series := c.scheduleOfClass(class).series
	s := w.snapshot(c.state, series)
	s.Name = a.Name(series, s.Spec.Claims[0])
	if err := client.IgnoreAlreadyExists(c.Live.Create(ctx, s)); err != nil {
		return fmt.Errorf("create Snapshot %s: %w", s.Name, err)
	}
	for _, o := range w {
		if o.Spec.Class == class {
			c.started[o.ID()] = a.At
		}
	}
	return nil
}
