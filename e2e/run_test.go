package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

// child is a process that a test started, in its own process group.
type child struct {
	t    *testing.T
	i    *instance
	cmd  *exec.Cmd
	name string
	out  supervisor.Output // stdout and stderr, or only stderr in a dialog
	done chan struct{}
	err  error  // exit result, valid once done is closed
	pipe string // the stderr pipe, as named in /proc

	stdin  io.WriteCloser // set by dialog
	stdout *bufio.Reader
}

// as returns the attributes that run a process as the given user. An empty account means root.
func as(t *testing.T, account string) *syscall.SysProcAttr {
	t.Helper()
	attr := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if account != "" {
		uid, gid := idsOf(t, account)
		attr.Credential = &syscall.Credential{Uid: uid, Gid: gid, Groups: []uint32{}}
	}
	return attr
}

func idsOf(t *testing.T, account string) (uid, gid uint32) {
	t.Helper()
	passwd, err := os.ReadFile("/etc/passwd")
	require.NoError(t, err)
	for line := range strings.Lines(string(passwd)) {
		if f := strings.Split(line, ":"); f[0] == account {
			u, err := strconv.ParseUint(f[2], 10, 32)
			require.NoError(t, err)
			g, err := strconv.ParseUint(f[3], 10, 32)
			require.NoError(t, err)
			return uint32(u), uint32(g)
		}
	}
	require.FailNow(t, "no such user", account)
	return 0, 0
}

// program prepares a child process that runs as account, with env added to a minimal environment.
// Its working directory is outside the mount.
func (i *instance) program(account string, env []string, name string, args ...string) *child {
	cmd := exec.Command(name, args...)
	cmd.Dir = programs.Base
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "LC_ALL=C.UTF-8", "HOME=" + programs.Base,
		// Without this, a worker built with the race detector sleeps for a second before it exits.
		"GORACE=atexit_sleep_ms=0",
	}, env...)
	cmd.SysProcAttr, cmd.WaitDelay = as(i.t, account), time.Minute
	c := &child{t: i.t, i: i, cmd: cmd, name: name + " " + strings.Join(args, " "), done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &c.out, &c.out
	return c
}

// worker prepares a child process that runs this test binary as the named worker.
func (i *instance) worker(account, role string, args ...string) *child {
	return i.program(account, nil, programs.Self, append([]string{"worker", role}, args...)...)
}

// start starts the process. The process is killed when the test ends, if it is still running.
func (c *child) start() *child {
	c.t.Helper()
	require.NoError(c.t, c.cmd.Start(), c.name)
	c.pipe, _ = os.Readlink(fmt.Sprintf("/proc/%d/fd/2", c.cmd.Process.Pid)) // the process may have exited
	go func() { c.err = c.cmd.Wait(); close(c.done) }()                      // the cleanup ends this goroutine
	c.t.Cleanup(func() { c.kill() })
	return c
}

// kill kills the process and its descendants. A process that is blocked on the mount cannot be
// killed until the mount is aborted, so kill aborts the mounts after a minute.
func (c *child) kill() {
	select {
	case <-c.done:
		return
	default:
	}
	_ = syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL) // the process may have just exited
	for _, pid := range c.descendants() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	select {
	case <-c.done:
		return
	case <-time.After(time.Minute):
	}
	c.t.Errorf("%s hangs in the kernel; aborting the mounts", c.name)
	if err := supervisor.AbortMounts(c.i.dir); err != nil {
		c.t.Error(err)
	}
	<-c.done
}

// descendants returns the processes that inherited the child's standard error. Killing the process
// group is not enough: PostgreSQL's processes leave the group, and a checkpointer whose mount is
// gone retries forever.
func (c *child) descendants() (pids []int) {
	processes, _ := os.ReadDir("/proc")
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if link, _ := os.Readlink("/proc/" + p.Name() + "/fd/2"); err == nil && link == c.pipe && strings.HasPrefix(link, "pipe:") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// timeoutFactor multiplies the time limit of every child process. The limits assume an idle machine
// and are meant only to detect hangs.
const timeoutFactor = 5

// wait waits for the process and returns its exit result. After timeoutFactor times limit, it kills
// the process and fails the test.
func (c *child) wait(limit time.Duration) error {
	c.t.Helper()
	select {
	case <-c.done:
		return c.err
	case <-time.After(timeoutFactor * limit):
		c.kill()
		require.FailNow(c.t, "timed out waiting for a process to exit",
			"%s, after %v\n%s", c.name, timeoutFactor*limit, c.out.String())
		return nil
	}
}

// ok waits for the process, requires success, and returns the output.
func (c *child) ok(limit time.Duration) string {
	c.t.Helper()
	err := c.wait(limit)
	require.NoError(c.t, err, "%s\n%s", c.name, c.out.String())
	return c.out.String()
}

// run starts the process, requires success, and returns the output.
func (c *child) run(limit time.Duration) string {
	c.t.Helper()
	return c.start().ok(limit)
}

// input sets the standard input of the process.
func (c *child) input(text string) *child {
	c.cmd.Stdin = strings.NewReader(text)
	return c
}

// dialog starts a worker that the test synchronizes with by exchanging lines (see expect and send).
func (c *child) dialog() *child {
	c.t.Helper()
	var err error
	c.stdin, err = c.cmd.StdinPipe()
	require.NoError(c.t, err)
	r, w, err := os.Pipe()
	require.NoError(c.t, err)
	c.cmd.Stdout, c.stdout = w, bufio.NewReader(r)
	c.t.Cleanup(func() { _ = r.Close() })
	c.start()
	require.NoError(c.t, w.Close())
	return c
}

// expect waits for the worker's next line of output and requires it to equal line.
func (c *child) expect(line string) {
	c.t.Helper()
	c.expectWithin(line, time.Minute)
}

// expectWithin is like expect, with a custom time limit.
func (c *child) expectWithin(line string, limit time.Duration) {
	c.t.Helper()
	output := make(chan string, 1)
	go func() {
		s, _ := c.stdout.ReadString('\n') // the comparison below detects an early EOF
		output <- s
	}()
	select {
	case s := <-output:
		require.Equal(c.t, line+"\n", s, "%s\n%s", c.name, c.out.String())
	case <-time.After(timeoutFactor * limit):
		c.kill()
		require.FailNow(c.t, "timed out waiting for a worker's output", "%s: waiting for %q\n%s", c.name, line, c.out.String())
	}
}

// send writes a line to the worker's standard input.
func (c *child) send(line string) {
	c.t.Helper()
	_, err := c.stdin.Write([]byte(line + "\n"))
	require.NoError(c.t, err, c.name)
}

// lines splits text into lines.
func lines(text string) []string {
	var all []string
	for s := bufio.NewScanner(bytes.NewBufferString(text)); s.Scan(); {
		all = append(all, s.Text())
	}
	return all
}
