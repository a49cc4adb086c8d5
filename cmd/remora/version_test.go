package main

import (
	"bytes"
	"encoding/json"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestVersion checks that `version` and `--version` print the same text, and that the JSON output
// has the fields that scripts need.
func TestVersion(t *testing.T) {
	run := func(args ...string) string {
		var out bytes.Buffer
		root := rootCommand()
		root.SetArgs(args)
		root.SetOut(&out)
		require.NoError(t, root.Execute())
		return out.String()
	}
	require.Contains(t, run("version"), "remora dev (built without version control: commit unknown)\n"+runtime.Version())
	require.Equal(t, run("version"), run("--version"))
	var got struct {
		Version, Commit, Go, Platform string
		Formats                       []format
	}
	require.NoError(t, json.Unmarshal([]byte(run("version", "-o", "json")), &got))
	require.Equal(t, runtime.GOOS+"/"+runtime.GOARCH, got.Platform)
	require.Contains(t, got.Formats, format{"record", "1", "1"})
	require.Contains(t, got.Formats, format{"between sidecars", "remora-frames/1, remora-bulk/1", "remora-frames/1, remora-bulk/1"})
	for _, f := range got.Formats {
		require.NotEmpty(t, f.Reads, f.Name)
		require.NotEmpty(t, f.Writes, f.Name)
	}
}
