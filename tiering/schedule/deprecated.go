// Package schedule keeps the former import path of internal/schedule working.
//
// Deprecated: this package only contains aliases.
package schedule

import "github.com/remora-storage/remora/internal/schedule"

type (
	Keep     = schedule.Keep
	Schedule = schedule.Schedule
)

var (
	Parse        = schedule.Parse
	SnapshotName = schedule.SnapshotName
)
