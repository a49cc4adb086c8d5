package webhook

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestScheduleOfAClass(t *testing.T) {
	for fields, want := range map[string]string{
		`"schedule": "@daily", "timeZone": "Europe/Berlin", "retention": {"daily": 7}`: "[]",
		`"schedule": "@daily", "keep": 7`:                                              "[]",
		`"schedule": "@daily"`:                                                         "spec.snapshots.retention: would keep no snapshot",
		`"schedule": "@daily", "keep": {"daily": 7}`:                                   "rename it to retention",
		`"schedule": "@daily", "retention": 7`:                                         "write for example retention: {",
		`"schedule": "@daily", "retention": {"daily": 0}`:                              "spec.snapshots.retention.daily",
		`"schedule": "@daily", "keep": 7, "timeZone": "Berlin"`:                        "spec.snapshots.timeZone",
		`"schedule": "nightly", "keep": 7`:                                             `spec.snapshots.schedule: "nightly"`,
		`"retention": {"daily": 7}`:                                                    "spec.snapshots.schedule: is missing",
	} {
		_, problems := ParseClass([]byte(`{"metadata": {"name": "c"}, "spec": {"snapshots": {` + fields + `}}}`))
		require.Contains(t, fmt.Sprint(problems), want, fields)
	}
}

func TestBlockNeedsAGrant(t *testing.T) {
	class, problems := ParseClass([]byte(`{"apiVersion":"remora.dev/v1alpha1","kind":"VolumeClass","metadata":{"name":"c"},
		"spec":{"blockNamespaces":["shop","ci-*"]}}`))
	require.Empty(t, problems)
	require.NoError(t, class.CheckBlock("shop"))
	require.NoError(t, class.CheckBlock("ci-7"))
	require.ErrorContains(t, class.CheckBlock("shopping"), "kubectl remora class allow-block c shopping")
}
