package bundle

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/cold"
)

// leaks are messages that contain the word SECRET, with a part of each that must survive.
func leaks() map[string]string {
	return map[string]string{
		`hook before (/SECRET.sh) in pod db-0: exit code 1; output: "SECRET"`:                   "hook before",
		"only crash-consistent: hook after (a) in pod b: timeout\nhook after (SECRET) in pod b": "crash-consistent",
		`restored without 8192 bytes; affected: "/SECRET" bytes 0-9; "/SECRET...`:               "8192 bytes",
		`"/a \"b\" SECRET" in the volume cannot be read`:                                        "cannot be read",
		`volume "data": subPath: "SECRET": is invalid`:                                          `volume "data": subPath`,
		`the value "SECRET was cut off`:                                                         "the value",
		`e2fsck: exit status 4: [Entry 'SECRET' in /SECRET (12) has an invalid inode`:           "exit status 4",
		`e2fsck: signal: killed: Entry 'SECRET' in /SECRET (12)`:                                "signal: killed",
		`bucket https://user:SECRET/x@s3.example/b is unavailable`:                              "s3.example/b is unavailable",
		`GET https://s3.example/b?sig=SECRET: timeout`:                                          "https://s3.example/b",
		fmt.Sprintf("%v %q: /SECRET is a symbolic link", cold.ErrBadPath, "/SECRET/x"):          "invalid path",
	}
}

func TestMessagesAreRedacted(t *testing.T) {
	names := knownNames{"data": true}
	for message, kept := range leaks() {
		require.NotContains(t, names.text(message), "SECRET")
		require.Contains(t, names.text(message), kept)
	}
}

func TestLogLinesAreRedacted(t *testing.T) {
	names := knownNames{"data": true}
	for message, kept := range leaks() {
		for _, format := range []telemetry.LogFormat{telemetry.LogText, telemetry.LogJSON} {
			var log strings.Builder
			telemetry.Logger(&log, format, slog.LevelInfo).Warn("snapshot failed", "err", errors.New(message), "fix", "try again")
			line := names.logLine(strings.TrimSpace(log.String()))
			require.NotContains(t, line, "SECRET")
			require.Contains(t, line, strings.ReplaceAll(kept, `"`, `\"`))
			require.Contains(t, line, `"try again"`)
		}
		// A fatal error is not structured.
		for line := range strings.Lines("remora: " + message + ` a="SECRET"`) {
			require.NotContains(t, names.logLine(line), "SECRET")
		}
	}
}
