package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
)

// The states of a volume's backup.
const (
	CoverageNone    = "None"    // no snapshot is stored
	CoverageOverdue = "Overdue" // the newest snapshot is older than its schedule allows
	CoverageCorrupt = "Corrupt" // the newest snapshot uses packs that the bucket has lost
	CoverageCurrent = "Current"
)

// Coverage is one row of `kubectl remora snapshot coverage`.
type Coverage struct {
	Namespace string `json:"namespace"`
	Volume    string `json:"volume"`
	Claim     string `json:"claim,omitempty"`
	Class     string `json:"class"`
	State     string `json:"state"`
	v1alpha1.BackupStatus
	ID string `json:"-"`
}

// CoverageOf returns the backup state of the volumes that have data. classes is nil if it is unknown.
func CoverageOf(volumes []*v1alpha1.VolumeObject, classes map[string]v1alpha1.VolumeClassSpec, now time.Time) (all []Coverage) {
	for _, o := range volumes {
		if !volume.NeedsBackup(o) || o.Spec.Class == v1alpha1.LocalBucketName { // which holds the backups
			continue
		}
		v := Coverage{o.Namespace, o.Name, o.Spec.Claim, o.Spec.Class, CoverageCurrent, o.Status.Backup, o.ID()}
		overdue := v.Overdue(now)
		if v.RecoveryPoint.IsZero() {
			v.State = CoverageNone
		} else if overdue {
			v.State = CoverageOverdue
		}
		switch class := classes[v.Class]; {
		case v.Message != "":
		case overdue:
			v.Message = "a snapshot was expected by " + v.Deadline.UTC().Format(time.RFC3339)
		case v.Schedule != "" && v.State == CoverageNone:
			v.Message = "the first snapshot is expected by " + v.Deadline.UTC().Format(time.RFC3339)
		case v.Schedule != "":
		case classes != nil && class.Bucket.URL == "" && v.State == CoverageNone:
			v.Message = "VolumeClass " + v.Class + " has no bucket"
		case class.Ship != "":
			v.Message = "no schedule covers the volume, but its class ships the log"
		default:
			v.Message = "no schedule covers the volume"
		}
		all = append(all, v)
	}
	slices.SortFunc(all, func(a, b Coverage) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(cmp.Or(a.Claim, a.Volume), cmp.Or(b.Claim, b.Volume)))
	})
	return all
}

// Schedules reports the schedules that fail.
func Schedules(schedules []v1alpha1.SnapshotSchedule) (all []finding.Finding) {
	for _, o := range schedules {
		if !o.Spec.Suspend && o.Status.Message != "" {
			all = append(all, finding.Finding{Level: finding.Warns, About: "schedule " + o.Namespace + "/" + o.Name, Text: o.Status.Message,
				Fix: "remove the cause; to see which volumes are affected: kubectl remora snapshot coverage --all -n " + o.Namespace})
		}
	}
	return all
}

// MissedSnapshots reports the volumes that a schedule omits or has missed.
func MissedSnapshots(s *rules.State) (all []finding.Finding) {
	troubled := slices.DeleteFunc(slices.Clone(s.Volumes), func(o *v1alpha1.VolumeObject) bool {
		return o.Status.Backup.Message == "" && !o.Status.Backup.Overdue(s.Now)
	})
	for _, v := range CoverageOf(troubled, s.Classes, s.Now) {
		name, state := cmp.Or(v.Claim, v.Volume), "has no snapshot"
		if v.State != CoverageNone {
			state = "has had no snapshot since " + v.RecoveryPoint.UTC().Format(time.RFC3339)
		}
		all = append(all, finding.Finding{Level: finding.Warns, About: "volume " + v.Namespace + "/" + name, Text: state + ": " + v.Message,
			Fix: fmt.Sprintf("remove the cause; to see the attempts: kubectl remora snapshot list %s -n %s", name, v.Namespace)})
	}
	return all
}
