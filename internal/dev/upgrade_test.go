package dev

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// binary returns the path of a wrapper that runs script and then executes this test binary.
func binary(t *testing.T, script string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "remora")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\n%s\nexec %s \"$@\"\n", script, self), 0o755))
	return path
}

// budget is the hang budget for these tests. A new sidecar gets half of it, which is enough on a
// slow, busy machine with the race detector.
const budget = 16 * time.Second

func upgradeAll(dir, pod, binary string) (pods []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*limit)
	defer cancel()
	err = Upgrade(ctx, dir, pod, binary, func(pod string, _ time.Duration) { pods = append(pods, pod) })
	return pods, err
}

// TestCommandsRunNoTests checks that the test binary does not run the tests again when a supervisor
// passes it a command. The supervisor would kill it in the middle of the longest tests.
func TestCommandsRunNoTests(t *testing.T) {
	t.Parallel()
	run := func(args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), helpTimeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, "/proc/self/exe", args...).CombinedOutput()
		return string(out), err
	}
	out, err := run("version", "-o", "json")
	require.NoError(t, err, out)
	require.JSONEq(t, `{"formats": []}`, out)
	out, err = run("other")
	require.Error(t, err)
	require.Contains(t, out, `unknown command "other"`)
}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), set("db", "default", 2))
	r.waitReady()
	before := r.pid("db-0", 0)
	started := filepath.Join(t.TempDir(), "started")
	path := binary(t, "[ $1 = version ] || [ $2 = --help ] || echo $POD_NAME >>"+started)
	pods, err := upgradeAll(r.dir, "", path)
	require.NoError(t, err)
	require.Equal(t, []string{"db-0", "db-1"}, pods)
	require.NoError(t, r.checkMount("db-0"))
	require.NoError(t, r.checkMount("db-1"))
	pid := r.pid("db-0", before)
	require.NotContains(t, r.out.String(), "the sidecar died")

	// Destroy the original file. Later starts must use the staged copy.
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	r.pid("db-0", pid)
	b, err := os.ReadFile(started)
	require.NoError(t, err)
	require.Equal(t, "db-0\ndb-1\ndb-0\n", string(b))

	// An empty path selects the supervisor's own binary.
	pods, err = upgradeAll(r.dir, "db-1", "")
	require.NoError(t, err)
	require.Equal(t, []string{"db-1"}, pods)
	require.NoError(t, RestartPod(t.Context(), r.dir, "db-1"))
	_, err = upgradeAll(r.dir, "db-9", "")
	require.ErrorContains(t, err, `unknown pod "db-9"`)
}

func TestUpgradeRollsBackBrokenBinary(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := startWithBudget(t, t.TempDir(), set("db", "default", 1), budget)
	r.waitReady()
	pid := r.pid("db-0", 0)
	for _, c := range []struct{ path, wantText string }{
		{"/no/such", "no such file"},
		{t.TempDir(), "is not an executable"},
		{binary(t, "exit 3"), "is not a remora binary"},
	} {
		_, err := upgradeAll(r.dir, "db-0", c.path)
		require.ErrorContains(t, err, c.wantText)
		require.ErrorContains(t, err, "pod db-0 was not changed")
		require.Equal(t, pid, r.pid("db-0", 0))
	}
	for _, c := range []struct{ script, wantText string }{
		{`[ $2 = --help ] || { echo it cannot >&2; exit 1; }`, "died 3 times during startup: it cannot"},
		{`[ $2 = --help ] || exec sleep 1000`, "did not serve its volumes within 16s"},
	} {
		_, err := upgradeAll(r.dir, "db-0", binary(t, c.script))
		require.ErrorContains(t, err, c.wantText)
		require.ErrorContains(t, err, "rolled back to the old binary")
		require.NoError(t, r.checkMount("db-0"))
	}
}

func TestHangBudget(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const budget = 8 * time.Second // no sidecar has to start within this budget
	r := startWithBudget(t, t.TempDir(), set("db", "default", 1), budget)
	r.waitReady()
	pid := r.pid("db-0", 0)
	release := hold(t, r.dir, "node-0", "fail")
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	begin := time.Now()
	out, err := r.stat("db-0") // blocks until the mount is aborted
	require.Error(t, err)
	require.Regexp(t, "Software caused connection abort|Transport endpoint is not connected", out)
	// The budget starts at the sidecar's death, which the supervisor may have seen before begin.
	require.Greater(t, time.Since(begin), budget/2)
	r.eventually("a line in the log", func() bool {
		return strings.Contains(r.out.String(), "no sidecar served the volume within the hang budget")
	})
	r.waitOutput("volume=data-db-0")
	release()
	r.pid("db-0", pid)
	require.NoError(t, r.checkMount("db-0"))
	require.Equal(t, 1, strings.Count(r.out.String(), "no sidecar served the volume"))
	require.Len(t, mountsBelow(t, r.dir), 1)
}

func TestUnresponsiveSidecarIsRestarted(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := startWithBudget(t, t.TempDir(), set("db", "default", 1), budget)
	r.waitReady()
	pid := r.pid("db-0", 0)
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	require.NoError(t, r.checkMount("db-0"))
	require.NotEqual(t, pid, r.pid("db-0", pid))
	r.waitOutput("sidecar is running but not responding")
	require.NotContains(t, r.out.String(), "no sidecar served the volume")
}
