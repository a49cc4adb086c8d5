package timestamp_test

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/timestamp"
)

func zone(t *testing.T, name string) *time.Location {
	if name == "" {
		return nil
	}
	l, err := time.LoadLocation(name)
	require.NoError(t, err)
	return l
}

func TestParse(t *testing.T) {
	for _, c := range []struct{ text, local, want string }{
		{"2026-03-01T12:00:00Z", "", "2026-03-01T12:00:00Z"},
		{"2026-03-01 12:00:00.123 UTC", "Asia/Tokyo", "2026-03-01T12:00:00.123Z"},
		{"2026-03-01 12:00:00.123 CET", "", "2026-03-01T11:00:00.123Z"},
		{"2026-07-01 12:00:00 CEST", "America/New_York", "2026-07-01T10:00:00Z"},
		{"2026-03-01 12:00:00.123456+01", "", "2026-03-01T11:00:00.123456Z"},
		{"2026-03-01 12:00:00+05:30", "", "2026-03-01T06:30:00Z"},
		{"2026-03-01 12:00:00.5 +0545", "", "2026-03-01T06:15:00.5Z"},
		{"2026-03-01 12:00:00 -03", "", "2026-03-01T15:00:00Z"},
		{"2026-03-01T12:00:00,25-03:30", "", "2026-03-01T15:30:00.25Z"},
		{"2026-03-01 12:00:00", "Europe/Berlin", "2026-03-01T11:00:00Z"},
		{"2026-10-25 01:59:59", "Europe/Berlin", "2026-10-24T23:59:59Z"},
		{"2026-10-25 03:00:00", "Europe/Berlin", "2026-10-25T02:00:00Z"},
		{"2026-10-25 02:30:00 CEST", "Europe/Berlin", "2026-10-25T00:30:00Z"},
		{"2026-10-25 02:30:00 CET", "Europe/Berlin", "2026-10-25T01:30:00Z"},
		{"2026-03-01 12:00:00 CST", "Asia/Shanghai", "2026-03-01T04:00:00Z"},
		{"2026-03-01 12:00:00 CST", "America/Chicago", "2026-03-01T18:00:00Z"},
		{"2040-12-31 12:00:00", "Europe/Berlin", "2040-12-31T11:00:00Z"},
	} {
		got, err := timestamp.Parse(c.text, zone(t, c.local))
		require.NoError(t, err, c.text)
		require.Equal(t, c.want, got.UTC().Format(time.RFC3339Nano), c.text)
	}
}

// TestParseRejects also checks that every alternative that an error offers is accepted.
func TestParseRejects(t *testing.T) {
	for _, c := range []struct {
		text, local string
		want        error
		offers      string
	}{
		{"2026-10-25 02:30:00", "Europe/Berlin", timestamp.ErrAmbiguous,
			"2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"},
		{"2026-04-05 01:45:00", "Australia/Lord_Howe", timestamp.ErrAmbiguous,
			"2026-04-05T01:45:00+11:00 or 2026-04-05T01:45:00+10:30"},
		{"2026-03-29 02:30:00", "Europe/Berlin", timestamp.ErrSkipped,
			"2026-03-29T02:30:00+01:00 or 2026-03-29T02:30:00+02:00"},
		{"2026-03-01 12:00:00 PST", "UTC", timestamp.ErrAmbiguous,
			"2026-03-01T12:00:00-08:00 or 2026-03-01T12:00:00+08:00"},
		{"2026-03-01 12:00:00 XYZ", "UTC", timestamp.ErrUnknownZone, ""},
		{"2026-03-01 12:00:00", "", timestamp.ErrNoZone, ""},
		{"2026-02-30 12:00:00Z", "", timestamp.ErrSyntax, ""},
		{"2026-03-01 12:00:00+01:75", "", timestamp.ErrSyntax, ""},
		{"2026-03-01 12:00Z", "", timestamp.ErrSyntax, ""},
	} {
		_, err := timestamp.Parse(c.text, zone(t, c.local))
		require.ErrorIs(t, err, c.want, c.text)
		_, offers, _ := strings.Cut(err.Error(), "; use ")
		require.Equal(t, c.offers, offers)
		for offer := range strings.SplitSeq(offers, " or ") {
			if offer != "" {
				_, err := timestamp.Parse(offer, nil)
				require.NoError(t, err, offer)
			}
		}
	}
}

// TestAbbreviationsMatchTheDatabase formats times as a server in each zone would log them. A
// machine in another zone must read the same point in time, or reject the text as ambiguous.
func TestAbbreviationsMatchTheDatabase(t *testing.T) {
	for name := range strings.FieldsSeq(`Europe/Lisbon Europe/London Europe/Dublin Europe/Berlin Europe/Athens
		Europe/Moscow Europe/Istanbul Africa/Lagos Africa/Maputo Africa/Johannesburg Africa/Nairobi
		Asia/Jerusalem Asia/Karachi Asia/Kolkata Asia/Kathmandu Asia/Jakarta Asia/Makassar Asia/Jayapura
		Asia/Hong_Kong Asia/Shanghai Asia/Manila Asia/Tokyo Asia/Seoul Pacific/Guam Pacific/Pago_Pago
		Australia/Perth Australia/Adelaide Australia/Sydney Pacific/Auckland America/St_Johns
		America/Halifax America/New_York America/Havana America/Chicago America/Denver
		America/Los_Angeles America/Anchorage America/Adak America/Sao_Paulo`) {
		for _, month := range []time.Month{time.January, time.July} {
			want := time.Date(2025, month, 15, 12, 0, 0, 0, zone(t, name))
			text := want.Format("2006-01-02 15:04:05.000 MST")
			if got, err := timestamp.Parse(text, nil); err == nil {
				require.True(t, want.Equal(got), "%s in %s", text, name)
			} else {
				require.ErrorIs(t, err, timestamp.ErrAmbiguous, text)
				require.ErrorContains(t, err, want.Format(time.RFC3339))
			}
		}
	}
}
