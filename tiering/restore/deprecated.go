package restore

import "time"

// ErrNoMoment is the former name of ErrTimeUnavailable.
//
// Deprecated: use ErrTimeUnavailable.
var ErrNoMoment = ErrTimeUnavailable

// NoMoment is the former name of TimeUnavailable.
//
// Deprecated: use TimeUnavailable.
func NoMoment(windows []Window, t time.Time) error { return TimeUnavailable(windows, t) }
