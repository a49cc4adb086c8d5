package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// run runs a command with a timeout and returns its standard output. The command gets its own
// process group, so that Ctrl-C reaches only bench, which then shuts everything down in order.
//
// On timeout, run kills the process group. A process that is blocked on an unresponsive FUSE mount
// may survive SIGKILL, in which case run aborts the FUSE connection.
func (b *bench) run(ctx context.Context, limit time.Duration, cmd *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	timer := time.NewTimer(limit)
	defer timer.Stop()

	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		b.kill(cmd, ended)
		err = ctx.Err()
	case <-timer.C:
		b.kill(cmd, ended)
		err = fmt.Errorf("timed out after %v", limit)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w%s", filepath.Base(cmd.Path), err, lastLines(stderr.String()+stdout.String()))
	}
	return stdout.Bytes(), nil
}

// kill kills a command's process group and waits a bounded time for the command to exit.
func (b *bench) kill(cmd *exec.Cmd, ended <-chan error) {
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the group may have exited already
	select {
	case <-ended:
		return
	case <-time.After(5 * time.Second):
	}
	abortMounts(b.dir, b.logf)
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		b.logf("process %d (%s) cannot be killed", cmd.Process.Pid, cmd.Path)
	}
}

func ownGroup(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
}

// stop sends sig to a process and returns an error if the process has not exited within limit. The
// caller closes wait once the process has been reaped.
func stop(pid int, sig syscall.Signal, wait <-chan struct{}, limit time.Duration) error {
	if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	select {
	case <-wait:
		return nil
	case <-time.After(limit):
		return fmt.Errorf("process %d is still running %v after signal %v", pid, limit, sig)
	}
}

// lastLines formats the last ten lines of a command's output as a suffix for an error message.
func lastLines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if len(lines) > 10 {
		lines = lines[len(lines)-10:]
	}
	if len(lines) == 1 && lines[0] == "" {
		return ""
	}
	return "\n  " + strings.Join(lines, "\n  ")
}
