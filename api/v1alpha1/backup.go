package v1alpha1

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// BackupStatus describes the snapshots of a volume. The controller derives it from the Snapshot objects
// and the schedules.
type BackupStatus struct {
	// RecoveryPoint is the point in time of the volume's newest stored snapshot.
	// +optional
	RecoveryPoint metav1.Time `json:"recoveryPoint,omitzero"`
	// Snapshot is the name of the Snapshot that has the recovery point.
	Snapshot string `json:"snapshot,omitempty"`
	// Schedule is the KIND/NAME of the VolumeClass or SnapshotSchedule that is due first. It is empty if
	// no schedule covers the volume.
	Schedule string `json:"schedule,omitempty"`
	// ScheduledSince is the time from which any schedule has covered the volume.
	// +optional
	ScheduledSince metav1.Time `json:"scheduledSince,omitzero"`
	// LastScheduleTime is the scheduled time of the newest Snapshot that the class's schedule has
	// requested. Before the first one, it is the time from which that schedule has covered the volume.
	// +optional
	LastScheduleTime metav1.Time `json:"lastScheduleTime,omitzero"`
	// Deadline is the time after which the volume is overdue, unless it gets a newer recovery point.
	// +optional
	Deadline metav1.Time `json:"deadline,omitzero"`
	// Message explains why the schedules do not give the volume a newer recovery point.
	Message string `json:"message,omitempty"`
}

// Overdue reports whether a scheduled snapshot should have been stored by now, but was not.
func (s BackupStatus) Overdue(now time.Time) bool {
	return !s.Deadline.IsZero() && now.After(s.Deadline.Time)
}
