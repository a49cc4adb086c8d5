// Package planted runs tests against code with a deliberately inserted bug, to show that the tests
// detect it. The bug is in a temporary copy of a source file (go test -overlay).
package planted

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Edit replaces the only occurrence of Old in File with New.
type Edit struct{ File, Old, New string }

// Run runs go test with the edits applied and returns its output. File paths are relative to root.
// With -short, it only checks that the edits apply, and skips the test.
func Run(t *testing.T, root string, edits []Edit, args ...string) string {
	// On a busy machine, 1,000 seeds of a simulation take longer than the default timeout.
	args = append([]string{"test", "-overlay", Overlay(t, root, edits), "-vet=off", "-count=1", "-timeout=1h"}, args...)
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	t.Logf("go test: %v", err)
	return string(out)
}

// Overlay applies the edits to copies of the files, and returns the argument for the flag -overlay
// of the go command. With -short, it only checks that the edits apply, and skips the test.
func Overlay(t *testing.T, root string, edits []Edit) string {
	dir, copies := t.TempDir(), map[string]string{}
	for _, e := range edits {
		file := filepath.Join(root, e.File)
		b, err := os.ReadFile(cmp.Or(copies[file], file))
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(b), e.Old), "%s has changed: %q", e.File, e.Old)
		copies[file] = filepath.Join(dir, strings.ReplaceAll(e.File, "/", "_"))
		require.NoError(t, os.WriteFile(copies[file], []byte(strings.Replace(string(b), e.Old, e.New, 1)), 0o600))
	}
	if testing.Short() {
		t.Skip("the edits apply")
	}
	b, err := json.Marshal(map[string]any{"Replace": copies})
	require.NoError(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(overlay, b, 0o600))
	return overlay
}
