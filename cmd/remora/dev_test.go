package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevWarnsOfAnUnreadableEndpoint(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "127.0.0.1:4318")
	var report strings.Builder
	c := rootCommand()
	c.SetErr(&report)
	// A directory is not a valid manifest, so no pod starts.
	c.SetArgs([]string{"dev", "-f", t.TempDir()})
	require.Error(t, c.Execute())
	require.Contains(t, report.String(), "warning: no spans are exported")
}
