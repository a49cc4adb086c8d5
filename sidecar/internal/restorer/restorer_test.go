package restorer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSamePointInTime(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"@monday", "@monday", true},
		{"data-db-0@monday", "wal-db-0@monday", true},
		{"data-db-0", "@latest", true},
		{"@2026-03-01T14:05:00Z", "wal-db-0@2026-03-01 15:05:00+01", true},
		{"@2026-03-01T14:05:00Z", "@2026-03-01T14:05:01Z", false},
		{"@2026-03-01T14:05:00Z", "@latest", false},
		{"@monday", "data-db-0@3", false},
	} {
		require.Equal(t, c.same, samePointInTime(c.a, c.b), "%s and %s", c.a, c.b)
	}
}
