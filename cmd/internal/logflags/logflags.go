// Package logflags defines the flags that configure the log of a component.
package logflags

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// Flags holds the values of --log-format and --log-level.
type Flags struct{ format, level string }

// Add registers the flags on c.
func (f *Flags) Add(c *cobra.Command, defaultFormat telemetry.LogFormat) {
	c.Flags().StringVar(&f.format, "log-format", string(defaultFormat), "log format: text or json")
	c.Flags().StringVar(&f.level, "log-level", "",
		"least severe `LEVEL` to log: debug, info, warn or error (default: $"+spec.LogLevelVariable+", or info)")
}

// Level returns the level that the flag or the environment sets, or "" if neither does.
func (f *Flags) Level() string { return cmp.Or(f.level, os.Getenv(spec.LogLevelVariable)) }

// Args returns the arguments that give a child process the same settings.
func (f *Flags) Args() []string {
	return []string{"--log-format=" + f.format, "--log-level=" + f.Level()}
}

// Logger returns a logger that writes to standard error.
func (f *Flags) Logger() (*slog.Logger, error) {
	format, err := telemetry.ParseLogFormat(f.format)
	if err != nil {
		return nil, err
	}
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}
	level, ok := levels[cmp.Or(f.Level(), "info")]
	if !ok {
		return nil, fmt.Errorf("log level %q is unknown; allowed: debug, info, warn, error; fix: correct --log-level, or "+
			"the variable %s, which the Helm value logLevel sets", f.Level(), spec.LogLevelVariable)
	}
	return telemetry.Logger(plain.NewWriter(os.Stderr), format, level), nil
}
