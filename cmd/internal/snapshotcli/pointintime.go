package snapshotcli

import (
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/internal/timestamp"
)

// atUsage is the help text of the flag --at.
const atUsage = "restore the state at `TIME`: 2026-03-01T14:05:00Z, \"2026-03-01 15:05:00.123 CET\", " +
	"\"2026-03-01 14:05:00\" (local) or -10m (relative to now)"

// ParsePointInTime parses the value of --at. A time without a zone is local time.
func ParsePointInTime(text string, now time.Time) (time.Time, error) {
	if ago, err := time.ParseDuration(text); err == nil && ago < 0 {
		return now.Add(ago), nil
	}
	t, err := timestamp.Parse(text, now.Location())
	if errors.Is(err, timestamp.ErrSyntax) {
		return t, fmt.Errorf("--at %q: want a time such as %s, a local time such as %q, a PostgreSQL timestamp "+
			"such as %q, or an offset from now such as -10m. Seconds are required", text, now.UTC().Format(time.RFC3339),
			now.Format(time.DateTime), now.UTC().Format("2006-01-02 15:04:05.000000-07"))
	} else if err != nil {
		return t, fmt.Errorf("--at %q %w", text, err)
	}
	return t, nil
}
