//go:build readme

package readme

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

// limit is the timeout for one command. It is long because the first command builds the binaries.
const limit = 5 * time.Minute

var (
	section = regexp.MustCompile(`(?s)\n## (?:On one machine|Inject failures)\n(.*?)\n## `)
	command = regexp.MustCompile(`(?m)^    (.*?)(?:  +# (.*))?$`)
	mounted = regexp.MustCompile(`mounted at ([^\s:]+)[.:]`)

	// pidOfPod matches the status row of a volume with three replicas. The last replica may not be
	// ready yet.
	pidOfPod = regexp.MustCompile(`(?m)^db-0 +\S+ +(\d+) +data-db-0 .*/3\b`)
)

// TestOneMachine starts `make dev`, runs the manual's commands for the second terminal, and
// restarts `make dev`. All commands must succeed. The test skips `make test`, which the same
// section also lists.
func TestOneMachine(t *testing.T) {
	supervisor.Need(t)
	page, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	found := section.FindSubmatch(page)
	require.NotNil(t, found, "README.md has no section `On one machine`")
	page, err = os.ReadFile("../../docs/develop/dev.md")
	require.NoError(t, err)
	failures := section.FindSubmatch(page)
	require.NotNil(t, failures, "docs/develop/dev.md has no section `Inject failures`")
	lines := command.FindAllStringSubmatch(string(found[1])+string(failures[1]), -1)
	require.Greater(t, len(lines), 5, "the section has no commands")
	require.Equal(t, "make dev", lines[0][1])
	require.Equal(t, "make test", lines[1][1])
	where := mounted.FindStringSubmatch(lines[0][2])
	require.NotNil(t, where, "the comment of `make dev` in README.md does not give the mount path: %s", lines[0][2])

	u := &user{dir: clone(t)}
	t.Cleanup(func() { u.cleanUp(t) })
	u.start(t, where[1])
	clones := ""
	for _, line := range lines[2:] {
		out := u.run(t, strings.Replace(line[1], "PID", u.pid, 1))
		if strings.Contains(line[1], "status") {
			row := pidOfPod.FindStringSubmatch(out)
			require.NotNil(t, row, "unexpected status output; README.md documents: %s", line[2])
			u.pid = row[1]
		}
		if strings.HasSuffix(line[1], "fsck") {
			clones = line[1]
		}
	}
	require.NotEmpty(t, clones)
	u.stop(t)
	u.start(t, where[1]) // the manual states that the data survives a restart
	u.run(t, clones)
	u.stop(t)
}

// clone clones this repository, including its history and uncommitted changes, and returns the
// directory.
func clone(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "remora")
	script := `git clone -q --no-local --no-checkout ../.. "$0" && git -C "$0" reset -q && cd ../.. &&
		git ls-files -z --cached --others --exclude-standard | xargs -0 -r ls -d 2>/dev/null | xargs -r -d '\n' cp -a --parents -t "$0"`
	out, err := exec.Command("bash", "-c", script, dir).CombinedOutput()
	require.NoError(t, err, string(out))
	return dir
}

// user simulates a user with two terminals: the first runs `make dev`, and the second runs the
// other commands.
type user struct {
	dir  string
	pid  string // PID of the sidecar, from the last `remora status`
	dev  *exec.Cmd
	out  *supervisor.Output
	gone chan struct{} // closed after dev has exited and exit is set
	exit error
}

// start runs `make dev` and waits until its output mentions the mount path from the README.
func (u *user) start(t *testing.T, mount string) {
	t.Helper()
	t.Log("make dev")
	dev, gone, out := exec.Command("make", "dev"), make(chan struct{}), &supervisor.Output{}
	dev.Dir, dev.Stdout, dev.Stderr = u.dir, out, out
	dev.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, dev.Start())
	u.dev, u.out, u.gone = dev, out, gone
	go func() { u.exit = dev.Wait(); close(gone) }() // stop and cleanUp wait for this goroutine
	deadline := time.After(limit)
	for !strings.Contains(u.out.String(), mount) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-gone:
			require.FailNow(t, "make dev exited unexpectedly", "%v\n%s", u.exit, u.out)
		case <-deadline:
			require.FailNow(t, "timed out waiting for make dev to report a volume at "+mount, u.out.String())
		}
	}
}

// run runs a command line in the second terminal and returns its output.
func (u *user) run(t *testing.T, line string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	c := exec.CommandContext(ctx, "bash", "-c", line)
	// WaitDelay is needed because a process that is blocked on a hung mount may never exit.
	c.Dir, c.WaitDelay = u.dir, time.Second
	out, err := c.CombinedOutput()
	t.Logf("%s\n%s", line, out)
	require.NoError(t, err, "%s\n%s\noutput of make dev:\n%s", line, out, u.out)
	return string(out)
}

// stop simulates Ctrl-C in the first terminal by sending SIGINT to the whole process group.
func (u *user) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, syscall.Kill(-u.dev.Process.Pid, syscall.SIGINT))
	select {
	case <-u.gone:
	case <-time.After(supervisor.StopLimit):
		require.FailNow(t, "make dev did not exit on Ctrl-C", u.out.String())
	}
	mounts, err := supervisor.Mounts(u.dir)
	require.NoError(t, err)
	require.Empty(t, mounts)
}

// cleanUp removes the processes and mounts that a failed test left behind.
func (u *user) cleanUp(t *testing.T) {
	if u.dev == nil {
		return
	}
	select {
	case <-u.gone:
	default:
		if err := syscall.Kill(-u.dev.Process.Pid, syscall.SIGINT); err != nil && !errors.Is(err, syscall.ESRCH) {
			t.Error(err)
		}
		select {
		case <-u.gone:
		case <-time.After(supervisor.StopLimit):
			t.Error("make dev did not exit on Ctrl-C")
			_ = syscall.Kill(-u.dev.Process.Pid, syscall.SIGKILL)
		}
	}
	if err := supervisor.AbortMounts(u.dir); err != nil {
		t.Error(err)
	}
}
