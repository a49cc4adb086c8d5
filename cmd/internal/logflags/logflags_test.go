package logflags

import (
	"log/slog"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

func parse(t *testing.T, args ...string) *Flags {
	var f Flags
	c := &cobra.Command{}
	f.Add(c, telemetry.LogText)
	require.NoError(t, c.ParseFlags(args))
	return &f
}

func requireLevel(t *testing.T, want slog.Level, f *Flags) {
	t.Helper()
	log, err := f.Logger()
	require.NoError(t, err)
	require.True(t, log.Enabled(t.Context(), want))
	require.False(t, log.Enabled(t.Context(), want-1))
}

func TestLevel(t *testing.T) {
	t.Setenv(spec.LogLevelVariable, "")
	requireLevel(t, slog.LevelInfo, parse(t))
	requireLevel(t, slog.LevelInfo, parse(t, parse(t).Args()...))

	t.Setenv(spec.LogLevelVariable, "debug")
	requireLevel(t, slog.LevelDebug, parse(t))
	requireLevel(t, slog.LevelError, parse(t, "--log-level=error"))
	requireLevel(t, slog.LevelWarn, parse(t, parse(t, "--log-level=warn").Args()...))

	_, err := parse(t, "--log-level=verbose").Logger()
	require.ErrorContains(t, err, `"verbose" is unknown; allowed: debug, info, warn, error`)
}
