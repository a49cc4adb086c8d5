// Package schedule says when snapshots are due and which of them stay. It has no clock and no I/O.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

// Schedule is a cron expression in a time zone, with what it keeps.
type Schedule struct {
	times cron.Schedule
	zone  *time.Location
	keep  Keep
}

// Keep is how many of the last snapshots stay, and of how many hours, days, weeks and months the newest.
// Only periods that have a snapshot count, so that a long pause deletes nothing.
type Keep struct{ Last, Hourly, Daily, Weekly, Monthly int }

// Parse reads an expression as Kubernetes reads a CronJob's.
func Parse(text string, zone *time.Location, keep Keep) (*Schedule, error) {
	text = strings.Join(strings.Fields(text), " ")
	if strings.Contains(text, "TZ=") {
		return nil, errors.New("has a time zone, which belongs into timeZone")
	}
	times, err := cron.ParseStandard(text)
	if err != nil {
		return nil, fmt.Errorf("is not a schedule (%w)", err)
	}
	if d, err := time.ParseDuration(strings.TrimPrefix(text, "@every ")); err == nil && d < time.Second {
		return nil, errors.New("is more often than once a second")
	}
	if fields, ok := times.(*cron.SpecSchedule); ok && (fields.Minute == 0 || fields.Hour == 0) {
		return nil, errors.New("names no time of day") // Next would try each minute of five years
	}
	s := &Schedule{times: times, zone: zone, keep: keep}
	if s.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, zone)).IsZero() { // a leap year has every date
		return nil, errors.New("names a day that never comes")
	}
	return s, nil
}

// Next is the first time after t.
func (s *Schedule) Next(t time.Time) time.Time { return s.times.Next(t.In(s.zone)) }

// Due returns the time for which a snapshot is to be made now, if one has come since the last. Several that
// were missed count as one, now.
func (s *Schedule) Due(last, now time.Time) (at time.Time, due bool) {
	if at = s.Next(last); at.IsZero() || at.After(now) {
		return at, false
	}
	if !s.Next(at).After(now) {
		at = now.Truncate(time.Second)
	}
	return at, true
}

// SnapshotName is that of a schedule's snapshot.
func SnapshotName(schedule string, at time.Time) string {
	return schedule + at.UTC().Format("-20060102-150405")
}

// Kept tells of each snapshot whether it stays. Their times are given oldest first.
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
	// With the offset, the hour that comes twice in autumn is two.
	newestOf(s.keep.Hourly, func(t time.Time) string { return t.Format("2006-01-02 15 -0700") })
	newestOf(s.keep.Daily, func(t time.Time) string { return t.Format(time.DateOnly) })
	newestOf(s.keep.Weekly, func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) })
	newestOf(s.keep.Monthly, func(t time.Time) string { return t.Format("2006-01") })
	return kept
}
