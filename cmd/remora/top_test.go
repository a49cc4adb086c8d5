package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTopAndTraceRejectInvalidInput(t *testing.T) {
	for line, message := range map[string]string{
		"top":               "no remora dev is running",
		"trace":             "no remora dev is running",
		"ui":                "no remora dev is running",
		"trace rule":        "remora trace rule data-db-0 auto",
		"top -o yaml":       "allowed: text, json",
		"top --interval 0s": "use 100ms or more",
		"trace --slow -1s":  "use 0 or more",
	} {
		root := rootCommand()
		root.SetArgs(append(strings.Fields(line), "--dir", t.TempDir()))
		require.ErrorContains(t, root.ExecuteContext(t.Context()), message, line)
	}
}
