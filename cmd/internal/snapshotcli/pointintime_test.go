package snapshotcli

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/timestamp"
)

func TestParsePointInTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 15, 15, 0, 0, time.FixedZone("", 3600))
	for _, text := range []string{"-10m", "2026-03-01T14:05:00Z", "2026-03-01 15:05:00", "2026-03-01T15:05:00",
		"2026-03-01 16:05:00.000+02", "2026-03-01 19:35:00+05:30", "2026-03-01 14:05:00.000 UTC",
		"2026-03-01 15:05:00.000 CET"} {
		got, err := ParsePointInTime(text, now)
		require.NoError(t, err)
		require.Equal(t, 10*time.Minute, now.Sub(got), text)
	}
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	_, err = ParsePointInTime("2025-10-26 02:30:00", now.In(berlin))
	require.ErrorIs(t, err, timestamp.ErrAmbiguous)
	_, err = ParsePointInTime("2026-03-01 15:05", now)
	require.ErrorContains(t, err, "Seconds are required")
	require.ErrorContains(t, err, `"2026-03-01 14:15:00.000000+00"`)
	for _, text := range []string{"", "10m", "0", "yesterday", "2026-03-01", "2026-02-30 15:05:00"} {
		_, err := ParsePointInTime(text, now)
		require.ErrorContains(t, err, "want a time such as 2026-03-01T14:15:00Z", text)
	}
}
