package schedule

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestAYear runs a schedule through 2027, including both DST changes and a ten-day controller
// outage. After each snapshot, the retained set must equal the policy applied to all snapshots ever
// taken.
func TestAYear(t *testing.T) {
	longtest.Skip(t)
	zone, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	s, err := Parse("0 * * * *", zone, Keep{Hourly: 24, Daily: 7, Weekly: 4, Monthly: 6})
	require.NoError(t, err)
	day := func(t time.Time, back int) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day()-back, 0, 0, 0, 0, zone)
	}
	starts := map[int]func(time.Time) time.Time{
		24: func(t time.Time) time.Time { return t.Truncate(time.Hour) },
		7:  func(t time.Time) time.Time { return day(t, 0) },
		4:  func(t time.Time) time.Time { return day(t, (int(t.Weekday())+6)%7) },
		6:  func(t time.Time) time.Time { return day(t, t.Day()-1) },
	}
	var made, left []time.Time
	last := time.Date(2026, 12, 31, 23, 40, 0, 0, zone)
	for now := last; now.Year() < 2028; now = now.Add(20 * time.Minute) {
		at, due := s.Due(last, now)
		if !due || now.Month() == time.June && now.Day() <= 10 {
			continue
		}
		last, made, left = at, append(made, at), append(left, at)
		for i, kept := range slices.Backward(s.Kept(left)) {
			if !kept {
				left = slices.Delete(left, i, i+1)
			}
		}
		var want []time.Time
		for count, start := range starts {
			for end := len(made); count > 0 && end > 0; count-- {
				want = append(want, made[end-1])
				end, _ = slices.BinarySearchFunc(made, start(made[end-1]), time.Time.Compare)
			}
		}
		slices.SortFunc(want, time.Time.Compare)
		require.True(t, slices.Equal(slices.Compact(want), left), "at %v: %v", now, left)
	}
	require.Len(t, made, 355*24)
	var days []string
	for _, at := range left[:len(left)-24] {
		days = append(days, at.Format("1/2"))
	}
	require.Equal(t, "[7/31 8/31 9/30 10/31 11/30 12/12 12/19 12/25 12/26 12/27 12/28 12/29 12/30]", fmt.Sprint(days))
}

func TestParse(t *testing.T) {
	for text, why := range map[string]string{
		"0 0 30 2 *": "no existing date", "0 0 31 4,6 *": "no existing date", "0 24 * * *": "above maximum", "": "empty",
		"* * * * * *": "5 fields", "TZ=UTC": "timeZone", "@every 0s": "once a second", "@every -1h": "once a second",
		", * * * *": "no time of day", "0 0 29 2 *": "<nil>", " @every  10m\n": "<nil>", "0 3 * * MON-FRI": "<nil>",
	} {
		_, err := Parse(text, time.UTC, Keep{})
		require.Contains(t, fmt.Sprint(err), why, text)
	}
}

func TestSlowTo(t *testing.T) {
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"@every 1s": 10 * time.Minute, "@every 7m": 10 * time.Minute, "*/3 * * * *": 12 * time.Minute, "0,1 * * * *": time.Hour,
		"*/10 * * * *": 0, "@every 1h": 0, "0 0 29 2 *": 0,
	} {
		s, err := Parse(text, time.UTC, Keep{Last: 1})
		require.NoError(t, err)
		require.Equal(t, want > 0, s.SlowTo(10*time.Minute), text)
		if want > 0 {
			require.Equal(t, want, s.Next(start).Sub(start), text)
		}
	}
}
