//go:build planted

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedInCluster runs the chaos test with an image in which fsync returns before any disk has
// synced. Only a power cut of all nodes can reveal that.
func TestPlantedInCluster(t *testing.T) {
	const root, image = "../..", "remora:planted"
	absolute, err := filepath.Abs(root)
	require.NoError(t, err)
	overlay := planted.Overlay(t, absolute, []planted.Edit{{
		File: "sidecar/replication/journal/sync.go",
		Old:  "if err := sp.s.file.SyncData(); err != nil {",
		New:  "if err := error(nil); err != nil {",
	}})
	run := func(env []string, program string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = root, append(os.Environ(), append(env, "KUBECONFIG=")...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	archive := filepath.Join(t.TempDir(), "image.tar")
	out, err := run([]string{"GOFLAGS=" + os.Getenv("GOFLAGS") + " -overlay=" + overlay},
		"go", "run", "./hack/image/build", "-name", image, "-arch", runtime.GOARCH, "-o", archive)
	require.NoError(t, err, out)
	out, err = run(nil, "make", "cluster-down", "cluster")
	require.NoError(t, err, out)
	defer func() {
		out, err := run(nil, "make", "cluster-down")
		require.NoError(t, err, out)
	}()
	out, err = run(nil, "bin/cluster", "load", archive)
	require.NoError(t, err, out)

	out, err = run(nil, "make", "chaos", "MINUTES=3", "SEED=1", "ARGS=-keep -chaos-faults=blackout -image="+image)
	require.Error(t, err, "the chaos test has passed:\n%s", out)
	require.Regexp(t, `(?s)fault blackout.*VIOLATION.*corrupt data`, out)
}
