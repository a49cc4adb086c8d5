// Package planted runs tests on code with a bug in it, to show that they find it. The bug is in a copy of a
// file that only this one build sees (go test -overlay).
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

// Edit replaces the one place in a file that has Old.
type Edit struct{ File, Old, New string }

// Run returns what go test prints with the edits made. Their files are below root.
func Run(t *testing.T, root string, edits []Edit, args ...string) string {
	dir, copies := t.TempDir(), map[string]string{}
	for _, e := range edits {
		file := filepath.Join(root, e.File)
		b, err := os.ReadFile(cmp.Or(copies[file], file))
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(b), e.Old), "%s has changed: %q", e.File, e.Old)
		copies[file] = filepath.Join(dir, strings.ReplaceAll(e.File, "/", "_"))
		require.NoError(t, os.WriteFile(copies[file], []byte(strings.Replace(string(b), e.Old, e.New, 1)), 0o600))
	}
	b, err := json.Marshal(map[string]any{"Replace": copies})
	require.NoError(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(overlay, b, 0o600))
	args = append([]string{"test", "-overlay", overlay, "-vet=off", "-count=1"}, args...)
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	t.Logf("go test: %v", err)
	return string(out)
}
