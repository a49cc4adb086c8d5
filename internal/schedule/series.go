package schedule

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A series is the set of snapshots that share a retention policy. Its name is a label value. The series
// of a SnapshotSchedule has the schedule's name, which has no dot, so the other series cannot collide
// with it.

const (
	maxSeries = 63  // the length of a label value
	maxName   = 253 // the length of an object's name
	stamp     = "-20060102-150405"
)

// ClassSeries returns the series of a VolumeClass's schedule.
func ClassSeries(class string) string { return shorten("class."+class, maxSeries) }

// RestSeries returns the series of the volumes that a SnapshotSchedule snapshots outside its group.
func RestSeries(schedule string) string { return shorten("rest."+schedule, maxSeries) }

// PerWorkload reports whether each snapshot of a series has the volumes of only one workload.
func PerWorkload(series string) bool { return strings.Contains(series, ".") }

// shorten replaces the end of a name that is too long with a checksum.
func shorten(name string, limit int) string {
	if len(name) <= limit {
		return name
	}
	return fmt.Sprintf("%s-%08x", strings.TrimRight(name[:limit-9], ".-"), crc32.ChecksumIEEE([]byte(name)))
}

// Attempt is one try to take the snapshot that is scheduled for a time.
type Attempt struct {
	At    time.Time
	Retry int // the number of failures since the last success
}

// Name returns the name of the snapshot of one workload, which is identified by one of its volumes.
func (a Attempt) Name(prefix, volume string) string {
	name := SnapshotName(prefix, a.At)
	if a.Retry > 0 {
		name += "." + strconv.Itoa(a.Retry)
	}
	return shorten(name+"-"+volume, maxName)
}

var attemptSuffix = regexp.MustCompile(`^(-\d{8}-\d{6})(?:\.(\d{1,6}))?(?:-|$)`)

// ParseAttempt is the inverse of Attempt.Name, and of SnapshotName.
func ParseAttempt(prefix, name string) (a Attempt, ok bool) {
	rest, ok := strings.CutPrefix(name, prefix)
	m := attemptSuffix.FindStringSubmatch(rest)
	if !ok || m == nil {
		return a, false
	}
	at, err := time.Parse(stamp, m[1])
	retry, _ := strconv.Atoi(m[2]) // the first try has no number
	return Attempt{at, retry}, err == nil
}

// Latest returns the newest scheduled time after last that has passed, or else the next one. Unlike the
// result of Due, it stays the same until the following scheduled time.
func (s *Schedule) Latest(last, now time.Time) time.Time {
	at := s.Next(last)
	for next := s.Next(at); !at.IsZero() && !next.IsZero() && !next.After(now); next = s.Next(at) {
		at = next
	}
	return at
}

const (
	maxStagger = 30 * time.Minute
	maxGrace   = 2 * time.Hour
)

// Stagger returns how long after a scheduled time the snapshot of a workload starts. The delays of
// different keys are spread evenly over a quarter of the time until the next run, up to 30 minutes.
func (s *Schedule) Stagger(at time.Time, key string) time.Duration {
	window := min(max(s.Next(at).Sub(at), 0)/4, maxStagger)
	return window / 1024 * time.Duration(crc32.ChecksumIEEE([]byte(key))%1024)
}

// Deadline returns the time by which the first snapshot after last should be stored: when the following
// run is due, but at most two hours after its own scheduled time.
func (s *Schedule) Deadline(last time.Time) time.Time {
	at := s.Next(last)
	return at.Add(min(max(s.Next(at).Sub(at), 0), maxGrace))
}
