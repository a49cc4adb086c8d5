// Package schedule computes when snapshots are due and which ones are retained. It has no clock and
// performs no I/O.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

// Schedule is a cron expression in a time zone, with a retention policy.
type Schedule struct {
	times cron.Schedule
	zone  *time.Location
	keep  Keep
	least time.Duration // between two scheduled times
}

// Keep is a retention policy: the last N snapshots, and the newest snapshot in each of N hours,
// days, weeks and months. Only periods that have a snapshot count, so a long pause deletes nothing.
type Keep struct{ Last, Hourly, Daily, Weekly, Monthly int }

// Parse parses a cron expression with the syntax of a Kubernetes CronJob.
func Parse(text string, zone *time.Location, keep Keep) (*Schedule, error) {
	text = strings.Join(strings.Fields(text), " ")
	if strings.Contains(text, "TZ=") {
		return nil, errors.New("contains a time zone; set timeZone instead")
	}
	times, err := cron.ParseStandard(text)
	if err != nil {
		return nil, fmt.Errorf("is not a schedule (%w)", err)
	}
	if d, err := time.ParseDuration(strings.TrimPrefix(text, "@every ")); err == nil && d < time.Second {
		return nil, errors.New("runs more often than once a second")
	}
	if fields, ok := times.(*cron.SpecSchedule); ok && (fields.Minute == 0 || fields.Hour == 0) {
		return nil, errors.New("matches no time of day") // Next would search five years, minute by minute
	}
	s := &Schedule{times: times, zone: zone, keep: keep}
	if s.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, zone)).IsZero() { // a leap year contains every possible date
		return nil, errors.New("matches no existing date")
	}
	return s, nil
}

// Next returns the first scheduled time after t.
func (s *Schedule) Next(t time.Time) time.Time {
	next := s.times.Next(t.In(s.zone))
	if earliest := t.Add(s.least); !next.IsZero() && next.Before(earliest.Truncate(time.Second)) {
		if _, periodic := s.times.(cron.ConstantDelaySchedule); periodic {
			return earliest.Truncate(time.Second).In(s.zone)
		}
		return s.times.Next(earliest.Add(-time.Second).In(s.zone))
	}
	return next
}

// SlowTo makes the schedule skip the times that come less than least after the previous one. It
// reports whether there are any. A schedule without such times is not changed.
func (s *Schedule) SlowTo(least time.Duration) bool {
	// The shortest gap of a cron expression recurs within each day that it matches.
	at := s.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, s.zone))
	for end := at.Add(48 * time.Hour); least > 0 && at.Before(end); {
		next := s.Next(at)
		if next.IsZero() {
			break
		}
		if next.Sub(at) < least {
			s.least = least
			return true
		}
		at = next
	}
	return false
}

// Due reports whether a scheduled time has passed since last, and returns that time. Several missed
// times collapse into a single one at now.
func (s *Schedule) Due(last, now time.Time) (at time.Time, due bool) {
	if at = s.Next(last); at.IsZero() || at.After(now) {
		return at, false
	}
	if !s.Next(at).After(now) {
		at = now.Truncate(time.Second)
	}
	return at, true
}

// SnapshotName returns the name of the snapshot that a schedule takes at the given time.
func SnapshotName(schedule string, at time.Time) string {
	return schedule + at.UTC().Format(stamp)
}

// Kept reports for each snapshot whether it is retained. times must be sorted oldest first.
func (s *Schedule) Kept(times []time.Time) []bool {
	kept := make([]bool, len(times))
	for i := range kept {
		kept[i] = i >= len(times)-max(s.keep.Last, 1)
	}
	newestOf := func(count int, periodOf func(time.Time) string) {
		for i, last := len(times)-1, ""; i >= 0 && count > 0; i-- {
			if period := periodOf(times[i].In(s.zone)); period != last {
				kept[i], last, count = true, period, count-1
			}
		}
	}
	// The UTC offset distinguishes the two occurrences of the hour that repeats when DST ends.
	newestOf(s.keep.Hourly, func(t time.Time) string { return t.Format("2006-01-02 15 -0700") })
	newestOf(s.keep.Daily, func(t time.Time) string { return t.Format(time.DateOnly) })
	newestOf(s.keep.Weekly, func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) })
	newestOf(s.keep.Monthly, func(t time.Time) string { return t.Format("2006-01") })
	return kept
}
