package spec

import (
	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
)

// RetentionExample is the suggested fix for an invalid spec.snapshots.retention.
const RetentionExample = "write for example retention: {hourly: 24, daily: 7, weekly: 4}"

// NewClassSchedule validates the schedule of a VolumeClass. It returns nil if the class has none, or if
// there are problems.
func NewClassSchedule(p v1alpha1.SnapshotPolicy) (*schedule.Schedule, []Problem) {
	if p.Schedule == "" {
		if p.TimeZone == "" && p.Retention == (v1alpha1.Keep{}) {
			return nil, nil
		}
		return nil, []Problem{{Key: "spec.snapshots.schedule", What: "is missing, so retention and timeZone have no effect",
			Allowed: scheduleForms, Fix: `add, for example, schedule: "0 3 * * *", or remove those fields`}}
	}
	t := timing{prefix: "spec.snapshots.", keepField: "retention", keepExample: RetentionExample,
		schedule: p.Schedule, zone: p.TimeZone, keep: p.Retention}
	if t.keep == (v1alpha1.Keep{}) && p.Keep != nil {
		t.keep.Last = new(v1alpha1.Count(min(max(*p.Keep, 1), maxCount))) // setKeep reports an invalid value
	}
	parsed, problems := t.parse()
	if len(problems) > 0 {
		return nil, problems
	}
	return parsed, nil
}

func (c *Class) setSchedule(p v1alpha1.SnapshotPolicy) []Problem {
	if c.Engine == v1alpha1.EngineLocal && p.Schedule != "" {
		return []Problem{{Key: "spec.snapshots.schedule", What: "is set, but the local engine does not support snapshots",
			Allowed: "no snapshots", Fix: "remove it"}}
	}
	_, problems := NewClassSchedule(p)
	if p.Schedule != "" {
		c.Scheduled = p
	}
	return problems
}
