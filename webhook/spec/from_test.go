package spec

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/timestamp"
)

func TestParseFrom(t *testing.T) {
	at := time.Date(2026, 3, 1, 14, 5, 0, 0, time.UTC)
	for text, want := range map[string]From{
		"db":                            {Volume: "db"},
		"db@latest":                     {Volume: "db"},
		"@latest":                       {},
		"db@3":                          {Volume: "db", Snapshot: "3"},
		"@2026-03-01-140500":            {Snapshot: "2026-03-01-140500"},
		"db@2026-03-01T14:05:00Z":       {Volume: "db", Time: at},
		"@2026-03-01T15:05:00+01:00":    {Time: at},
		"@2026-03-01 19:35:00+05:30":    {Time: at},
		"@2026-03-01 14:05:00.000 UTC":  {Time: at},
		"@2026-03-01 15:05:00.000 CET":  {Time: at},
		"@2026-03-01 09:05:00.00025-05": {Time: at.Add(250 * time.Microsecond)},
	} {
		from, err := ParseFrom(text)
		require.NoError(t, err, text)
		from.Time = from.Time.UTC()
		require.Equal(t, want, from, text)
	}
	for _, text := range []string{"@-10m", "@14:05", "@2026-03-01T14:05:00", "@0001-01-01T00:00:00Z"} {
		_, err := ParseFrom(text)
		require.ErrorContains(t, err, "date, seconds and zone", text)
	}
	for _, text := range []string{"@", "db@", "DB@latest", "2026-03-01T14:05:00Z"} {
		_, err := ParseFrom(text)
		require.ErrorContains(t, err, "is not a valid snapshot reference", text)
	}
	_, err := ParseFrom("@2026-03-01 14:05:00 CST")
	require.ErrorIs(t, err, timestamp.ErrAmbiguous)
	require.NotEmpty(t, CheckSnapshotName(Latest))
}
