//go:build planted

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
	"github.com/remora-storage/remora/hack/programs"
	"github.com/remora-storage/remora/internal/planted"
)

// TestPlantedInCluster runs the chaos test with an image in which fsync returns before any disk has
// synced. Only a power cut of all nodes can reveal that.
func TestPlantedInCluster(t *testing.T) {
	const root, name = "../..", "remora:planted"
	absolute, err := filepath.Abs(root)
	require.NoError(t, err)
	overlay := planted.Overlay(t, absolute, []planted.Edit{{
		File: "internal/replication/journal/sync.go",
		Old:  "if err = sync(spans[i], synced); err != nil {",
		New:  "if err = error(nil); err != nil {",
	}})
	t.Chdir(root)
	run := func(program string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(os.Environ(), "KUBECONFIG=", "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	// programs.Build accepts no overlay, because its result must depend only on the source.
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "image.tar")
	out, err := run("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-overlay", overlay, "-o", dir+"/", "./cmd/...")
	require.NoError(t, err, out)
	platform, err := programs.Platform(dir, runtime.GOARCH)
	require.NoError(t, err)
	require.NoError(t, image.WriteFile(archive, image.Image{Name: name, Platforms: []image.Platform{platform}}))

	out, err = run("make", "cluster-down", "cluster")
	require.NoError(t, err, out)
	defer func() {
		out, err := run("make", "cluster-down")
		require.NoError(t, err, out)
	}()
	out, err = run("bin/cluster", "load", archive)
	require.NoError(t, err, out)

	out, err = run("make", "chaos", "MINUTES=3", "SEED=1", "ARGS=-keep -chaos-faults=blackout -image="+name)
	require.Error(t, err, "the chaos test has passed:\n%s", out)
	require.Regexp(t, `(?s)fault blackout.*VIOLATION.*corrupt data`, out)
}
