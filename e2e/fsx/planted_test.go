//go:build planted

package fsx

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedStaleReads removes one safeguard of open files at a time, and checks that TestTwoNodes fails.
func TestPlantedStaleReads(t *testing.T) {
	const dir = "sidecar/session/"
	for name, edit := range map[string]planted.Edit{
		"attributes outlast their grant": {File: dir + "remoteattrs.go", Old: "case t.mayBeOpen(a.Ino):", New: "case false:"},
		"SETATTR hides earlier writes":   {File: dir + "remoteattrs.go", Old: "out.Mtimensec ^= 1", New: ""},
		"a lock refreshes no other file": {File: dir + "remote_locks.go", Old: "return pages.acquire(q, &reply)", New: "return true"},
	} {
		t.Run(name, func(t *testing.T) {
			overlay := planted.Overlay(t, "../..", []planted.Edit{edit})
			test := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-run", "^TestTwoNodes$", ".")
			test.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay) // the test builds the sidecar
			out, err := test.CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), "stale read")
		})
	}
}
