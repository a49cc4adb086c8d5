package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/remora-storage/remora/internal/timestamp"
	"github.com/remora-storage/remora/tiering/restore"
)

// parsePointInTime parses the value of --at. A time without a zone is local time.
func parsePointInTime(text string, now time.Time) (time.Time, error) {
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

func writeWindows(w io.Writer, windows []restore.Window) error {
	head := "\nremora restore --at can restore any point in time in these ranges:\n"
	for _, in := range windows {
		from, until := restore.FormatTime(in.From), restore.FormatTime(in.Until)
		if _, err := fmt.Fprintf(w, "%s  %s to %s\n", head, from, until); err != nil {
			return err
		}
		head = ""
	}
	return nil
}
