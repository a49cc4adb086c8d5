// Package timestamp parses the timestamps that users give for a point-in-time restore. It accepts
// RFC 3339 and the forms that PostgreSQL prints, and it rejects any text that does not identify
// exactly one point in time.
package timestamp

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Errors that Parse returns.
var (
	ErrSyntax      = errors.New("is not a timestamp")
	ErrNoZone      = errors.New("has no time zone")
	ErrUnknownZone = errors.New("has an unknown time zone")
	ErrAmbiguous   = errors.New("is ambiguous")
	ErrSkipped     = errors.New("does not exist in the local time zone")
)

var (
	syntax = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[T ]+(\d\d?:\d\d:\d\d(?:[.,]\d+)?) *([A-Za-z]+|[+-][\d:]+)?$`)
	offset = regexp.MustCompile(`^([+-])([01]\d|2[0-4])(?::?([0-5]\d))?(?::([0-5]\d))?$`)
)

// Parse reads a date and a time with seconds, followed by an optional UTC offset or time zone
// abbreviation. A timestamp without either is in the zone local, whose abbreviations also take
// precedence. With a nil local, the result is the same on every machine.
//
// An error reads as a continuation of the quoted text, and lists the unambiguous alternatives.
func Parse(text string, local *time.Location) (time.Time, error) {
	m := syntax.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return time.Time{}, ErrSyntax
	}
	wall, err := time.Parse(time.DateTime, m[1]+" "+m[2])
	if err != nil || wall.IsZero() {
		return time.Time{}, ErrSyntax
	}
	switch zone := m[3]; {
	case zone == "" && local == nil:
		return time.Time{}, ErrNoZone
	case zone == "":
		return inLocation(wall, local)
	case zone[0] == '+' || zone[0] == '-':
		return atOffset(wall, zone)
	default:
		return inAbbreviation(wall, zone, local)
	}
}

// at returns the point in time at which a clock that is seconds ahead of UTC shows wall.
func at(wall time.Time, seconds int) time.Time {
	return wall.Add(-time.Duration(seconds) * time.Second)
}

func atOffset(wall time.Time, text string) (time.Time, error) {
	m := offset.FindStringSubmatch(text)
	if m == nil {
		return time.Time{}, ErrSyntax
	}
	seconds := 0
	for _, field := range m[2:] {
		n, _ := strconv.Atoi(field) // digits, or empty for zero
		seconds = 60*seconds + n
	}
	if m[1] == "-" {
		seconds = -seconds
	}
	return at(wall, seconds), nil
}

func inLocation(wall time.Time, local *time.Location) (time.Time, error) {
	valid, all := candidates(wall, local)
	switch len(valid) {
	case 0:
		return time.Time{}, fmt.Errorf("%w, because the clocks went forward; use %s", ErrSkipped, choices(all))
	case 1:
		return valid[0], nil
	}
	return time.Time{}, fmt.Errorf("%w: this local time occurred twice, because the clocks went back; use %s",
		ErrAmbiguous, choices(valid))
}

func inAbbreviation(wall time.Time, name string, local *time.Location) (time.Time, error) {
	var found []time.Time
	if local != nil {
		valid, _ := candidates(wall, local)
		found = slices.DeleteFunc(valid, func(t time.Time) bool { return !strings.EqualFold(t.Format("MST"), name) })
	}
	if len(found) == 0 {
		for _, hours := range offsetsOf(strings.ToUpper(name)) {
			seconds := int(hours * 3600)
			found = append(found, at(wall, seconds).In(time.FixedZone(name, seconds)))
		}
	}
	switch len(found) {
	case 0:
		return time.Time{}, fmt.Errorf("%w %q; replace it with a UTC offset such as +01:00", ErrUnknownZone, name)
	case 1:
		return found[0], nil
	}
	return time.Time{}, fmt.Errorf("%w: %s has several UTC offsets; use %s", ErrAmbiguous, name, choices(found))
}

// candidates reads wall with each UTC offset that a location has around that time. The valid
// candidates are those at which the location's clocks really show wall.
func candidates(wall time.Time, local *time.Location) (valid, all []time.Time) {
	const maxOffset = 26 * time.Hour
	for probe := wall.Add(-maxOffset).In(local); probe.Before(wall.Add(maxOffset)); {
		name, seconds := probe.Zone()
		if t := at(wall, seconds); !slices.ContainsFunc(all, t.Equal) {
			all = append(all, t.In(time.FixedZone(name, seconds)))
			if _, actual := t.In(local).Zone(); actual == seconds {
				valid = append(valid, t.In(local))
			}
		}
		if _, end := probe.ZoneBounds(); end.After(probe) {
			probe = end
		} else {
			probe = probe.Add(time.Hour)
		}
	}
	return valid, all
}

// choices formats points in time so that Parse accepts each of them.
func choices(times []time.Time) string {
	texts := make([]string, len(times))
	for i, t := range times {
		if _, seconds := t.Zone(); seconds%60 != 0 { // RFC 3339 offsets have no seconds
			t = t.UTC()
		}
		texts[i] = t.Format(time.RFC3339Nano)
	}
	return strings.Join(texts, " or ")
}

// offsetsOf returns the UTC offsets, in hours, that an abbreviation has in the IANA time zone
// database today. Zones that are not listed here have numeric names such as "+03".
func offsetsOf(abbreviation string) []float64 {
	return map[string][]float64{
		"Z": {0}, "UTC": {0}, "GMT": {0},
		"WET": {0}, "WEST": {1}, "BST": {1}, "CET": {1}, "CEST": {2}, "MET": {1}, "MEST": {2},
		"EET": {2}, "EEST": {3}, "MSK": {3},
		"WAT": {1}, "CAT": {2}, "SAST": {2}, "EAT": {3},
		"IST": {5.5, 2, 1}, "IDT": {3}, "PKT": {5}, "WIB": {7}, "WITA": {8}, "WIT": {9},
		"HKT": {8}, "JST": {9}, "KST": {9}, "CHST": {10}, "SST": {-11},
		"AWST": {8}, "ACST": {9.5}, "ACDT": {10.5}, "AEST": {10}, "AEDT": {11}, "NZST": {12}, "NZDT": {13},
		"NST": {-3.5}, "NDT": {-2.5}, "AST": {-4}, "ADT": {-3}, "EST": {-5}, "EDT": {-4},
		"CST": {-6, -5, 8}, "CDT": {-5, -4}, "MST": {-7}, "MDT": {-6}, "PST": {-8, 8}, "PDT": {-7},
		"AKST": {-9}, "AKDT": {-8}, "HST": {-10}, "HDT": {-9},
	}[abbreviation]
}
