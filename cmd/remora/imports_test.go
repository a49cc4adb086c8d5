package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNoAPIClient checks that the sidecar's binary links no Kubernetes API client, whose package
// initialization alone would take a large part of every sidecar's memory.
func TestNoAPIClient(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".").Output()
	require.NoError(t, err)
	require.Contains(t, string(out), "/remora/sidecar\n")
	for name := range strings.Lines(string(out)) {
		require.NotRegexp(t, `^(k8s.io/client-go|sigs.k8s.io/controller-runtime)/`, name)
	}
}
