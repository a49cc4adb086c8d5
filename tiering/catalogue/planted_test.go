//go:build planted

package catalogue_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlantedBugs builds the tests of snapshots with one bug at a time (go test -overlay), and each must be
// found. `make planted` runs it.
func TestPlantedBugs(t *testing.T) {
	const sim = "../catalogue -run TestSimulation -seeds 1000"
	const lost = "../restore -run TestLostRecords -seeds 8"
	for _, bug := range []struct{ name, test, file, old, new string }{
		{"only the newest snapshot holds packs", sim, "catalogue.go", "h.By(s.Number)", "h.By(c.Numbers)"},
		{"an old catalogue is believed", sim, "catalogue.go", "info.ETag != tag:", "info.Size < 0:"},
		{"keep passes no pin", sim, "delete.go", "len(s.PinsAt(cl.now())) == 0", "true"},
		{"keep counts an unfinished snapshot", sim, "delete.go", "s.Phase != pack.Stored", "false"},
		{"garbage is deleted only once", sim, "sweep.go", "done[g] && g.Deleted", "done[g]"},
		{"another owner's position is believed", lost, "../upload/begin.go", " || !base.Position.Equal(owner)", ""},
		{"a newer pack hides no block", lost, "../upload/reconcile.go", ".Without(c.any)", ".Without(c.current)"},
		{"an unfinished upload is not used", "../restore -run TestResume", "upload.go", "!r.Full",
			"!r.Full && last.Phase == pack.Stored"},
		{"verify believes the manifest", "../restore -run TestVerify", "../restore/verify.go", "len(lacks) > 0", "false"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			source, err := os.ReadFile(bug.file)
			require.NoError(t, err)
			require.Equal(t, 1, strings.Count(string(source), bug.old), "%s has changed", bug.file)
			planted, overlay := filepath.Join(t.TempDir(), "planted.go"), filepath.Join(t.TempDir(), "overlay")
			require.NoError(t, os.WriteFile(planted, []byte(strings.Replace(string(source), bug.old, bug.new, 1)), 0o600))
			b, err := json.Marshal(map[string]any{"Replace": map[string]string{bug.file: planted}})
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(overlay, b, 0o600))
			args := append([]string{"test", "-overlay", overlay, "-vet=off", "-failfast"}, strings.Fields(bug.test)...)
			out, _ := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
			require.Contains(t, string(out), "--- FAIL: Test")
		})
	}
}
