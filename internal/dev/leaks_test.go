package dev

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// checkedDirs holds the directories for which checkMountsAtEnd has registered a cleanup.
var checkedDirs sync.Map

// checkMountsAtEnd fails the test if a mount remains below dir, and removes the mount, which could
// hang any process that accesses it. Only the first call for a directory counts, so the check runs
// after all supervisors of that directory have stopped.
func checkMountsAtEnd(t *testing.T, dir string) {
	if _, checked := checkedDirs.LoadOrStore(dir, true); checked {
		return
	}
	t.Cleanup(func() {
		checkedDirs.Delete(dir)
		assert.Empty(t, mountsBelow(t, dir), "mounts outlived their supervisor")
		_, err := holder.Sweep(dir, slog.New(slog.DiscardHandler))
		require.True(t, err == nil || errors.Is(err, syscall.ENOTDIR), err)
	})
}

// sessionMembers returns the names of the live processes in a session, by PID. It reads the files
// of no other process, because that can block if the process hangs on a mount.
func sessionMembers(t *testing.T, session int) map[int]string {
	entries, err := os.ReadDir("/proc")
	require.NoError(t, err)
	members := map[int]string{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if sid, err := unix.Getsid(pid); err != nil || sid != session {
			continue
		}
		stat, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "stat"))
		if _, rest, _ := strings.Cut(string(stat), " ("); err == nil && !strings.Contains(rest, ") Z ") {
			members[pid], _, _ = strings.Cut(rest, ") ")
		}
	}
	return members
}

// killSession kills and returns the processes that remain in the session of a supervisor whose exit
// has been awaited.
func killSession(t *testing.T, session int) map[int]string {
	// The sidecars of a killed supervisor need time to die.
	const grace = 5 * time.Second
	for end := time.Now().Add(grace); ; time.Sleep(5 * time.Millisecond) {
		members := sessionMembers(t, session)
		// A PID is reused only after its session has ended.
		if reused := syscall.Kill(session, 0) == nil; reused || len(members) == 0 {
			return nil
		}
		if time.Now().After(end) {
			for pid := range members {
				_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
			}
			return members
		}
	}
}

// childDirVariable names the dev directory of a test that runs in a child process.
const childDirVariable = "REMORA_TEST_CHILD_DIR"

// inChild runs body as the current test in another test binary, which must fail. It returns the dev
// directory, the PID of the supervisor, and the child's output.
func inChild(t *testing.T, body func(*running)) (dir string, supervisor int, out string) {
	needFUSE(t)
	if dir := os.Getenv(childDirVariable); dir != "" {
		r := start(t, dir, set("db", "default", 1))
		fmt.Println(r.cmd.Process.Pid)
		r.waitReady()
		body(r)
		t.SkipNow() // the parent does the checks
	}
	dir = t.TempDir()
	checkMountsAtEnd(t, dir)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	child := exec.CommandContext(ctx, "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childDirVariable+"="+dir, "TMPDIR="+t.TempDir())
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	b, exit := child.CombinedOutput()
	_, err := fmt.Sscan(string(b), &supervisor)
	require.NoError(t, err, "%s", b)
	t.Cleanup(func() {
		for pid := range sessionMembers(t, supervisor) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
		}
	})
	require.Error(t, exit, "%s", b)
	return dir, supervisor, string(b)
}

func TestKilledTestBinaryLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	dir, supervisor, out := inChild(t, func(r *running) {
		require.NoError(t, r.checkMount("db-0"))
		fmt.Println("killing the process group")
		require.NoError(t, syscall.Kill(-os.Getpid(), syscall.SIGKILL))
	})
	require.Contains(t, out, "killing the process group")
	r := &running{t: t, out: &output{}}
	r.eventually("end of the supervisor and its sidecar", func() bool { return len(sessionMembers(t, supervisor)) == 0 })
	require.Empty(t, mountsBelow(t, dir))
}

func TestLeakedMountFailsTheTest(t *testing.T) {
	t.Parallel()
	dir, _, out := inChild(t, func(r *running) {
		require.NoError(t, r.cmd.Process.Kill())
		require.Error(t, r.cmd.Wait())
	})
	require.Contains(t, out, "mounts outlived their supervisor")
	require.NotContains(t, out, "processes outlived their supervisor")
	require.Empty(t, mountsBelow(t, dir))
}

func TestLeakedProcessFailsTheTest(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	_, supervisor, out := inChild(t, func(r *running) {
		_, err := upgradeAll(r.dir, "db-0", binary(t, "[ $1 = version ] || [ $2 = --help ] || { sleep 300 & }"))
		require.NoError(t, err)
	})
	require.Contains(t, out, "processes outlived their supervisor")
	r := &running{t: t, out: &output{}}
	r.eventually("end of the leaked process", func() bool { return len(sessionMembers(t, supervisor)) == 0 })
}
