package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/webhook/spec"
)

// ScheduleLimits bounds the work that the SnapshotSchedules of one namespace cause. Zero means no limit.
type ScheduleLimits struct {
	// MinInterval is the least time between two snapshots of a schedule. A schedule that asks for less
	// is slowed down rather than refused, because it may be a volume's only backup.
	MinInterval time.Duration
	// PerNamespace is the number of schedules that run in a namespace. The oldest ones are chosen.
	PerNamespace int
}

// timesOf parses a schedule. note is a message for the user if MinInterval slows the schedule down.
func (l ScheduleLimits) timesOf(o *v1alpha1.SnapshotSchedule) (times *schedule.Schedule, note string, problems []spec.Problem) {
	if times, problems = spec.NewSchedule(o); len(problems) == 0 && times.SlowTo(l.MinInterval) {
		note = fmt.Sprintf("spec.schedule %q runs at most every %v, the minimum of this installation", o.Spec.Schedule, l.MinInterval)
	}
	return times, note, problems
}

// checkCount returns a Problem if the namespace has too many older schedules for this one to run.
func (r *runner) checkCount(ctx context.Context, o *v1alpha1.SnapshotSchedule) ([]spec.Problem, error) {
	var all v1alpha1.List[v1alpha1.SnapshotSchedule]
	if r.Schedules.PerNamespace == 0 || o.Spec.Suspend {
		return nil, nil
	} else if err := r.Cached.List(ctx, &all, client.InNamespace(o.Namespace)); err != nil {
		return nil, err
	}
	older := 0
	for i := range all.Items {
		other := &all.Items[i]
		if !other.Spec.Suspend && cmp.Or(other.CreationTimestamp.Compare(o.CreationTimestamp.Time), cmp.Compare(other.Name, o.Name)) < 0 {
			older++
		}
	}
	if older < r.Schedules.PerNamespace {
		return nil, nil
	}
	return []spec.Problem{{Key: "metadata.name", Value: o.Name, HasValue: true, What: "takes no snapshots, because the namespace has too many schedules",
		Allowed: fmt.Sprintf("%d that are not suspended", r.Schedules.PerNamespace),
		Fix:     "delete or suspend another one, or select more pods with one schedule"}}, nil
}
