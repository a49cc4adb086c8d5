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
	c.SetArgs([]string{"dev", "-f", t.TempDir()}) // no manifest, so that nothing starts
	require.Error(t, c.Execute())
	require.Contains(t, report.String(), "warning: no spans are exported")
}
