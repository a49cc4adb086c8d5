package top

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// A tenant controls its sidecar, and with it every string of a report.
func TestSidecarForgesNoLine(t *testing.T) {
	const forged = "\x1b[2J\nFORGED"
	var q Request
	q.Volume, q.Children = forged, []*telemetry.Span{{Name: forged}}
	var v Volume
	v.Volume = forged
	r := Report{Unanswered: map[string]string{"db-0": forged}, Volumes: []Volume{v}, Slowest: []Request{q}}
	for _, text := range []string{q.String(), r.String()} {
		require.Contains(t, text, `\u001b[2J FORGED`)
		require.NotContains(t, text, "\nFORGED")
	}
}
