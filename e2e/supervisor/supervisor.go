package supervisor

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Timeouts for starting and stopping `remora dev`. An idle machine needs less than a tenth of them.
const (
	StartLimit = 3 * time.Minute
	StopLimit  = 3 * time.Minute
)

// Output collects the output of a process. It is safe for concurrent use.
type Output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

// String returns the output collected so far.
func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// Supervisor is a `remora dev` process that belongs to one test.
type Supervisor struct {
	Dir  string // value of --dir
	Args []string
	Out  *Output // output of all runs, including restarts

	remora string
	env    []string
	ready  string // value of --ready-file
	cmd    *exec.Cmd
	gone   chan struct{} // closed after the process has exited and exit is set
	exit   error
}

// Start runs `remora dev` in dir with a manifest, and waits until the volumes are mounted. The
// process is stopped when the test ends.
func (p *Programs) Start(t *testing.T, dir, manifest string, args ...string) *Supervisor {
	t.Helper()
	file := dir + ".yaml"
	require.NoError(t, os.WriteFile(file, []byte(WithDefaultClass(manifest)), 0o644))
	s := &Supervisor{Dir: dir, Out: &Output{}, remora: p.Remora, env: p.Env, ready: dir + ".ready"}
	s.Args = append(append([]string{"dev", "-f", file, "--dir", dir}, args...), "--ready-file", s.ready)
	t.Cleanup(func() { s.cleanUp(t) })
	s.Again(t)
	return s
}

// Again restarts the supervisor after it has exited, and waits until the volumes are mounted.
func (s *Supervisor) Again(t *testing.T) {
	t.Helper()
	// A killed supervisor leaves its ready file behind.
	if err := os.Remove(s.ready); err != nil {
		require.ErrorIs(t, err, os.ErrNotExist)
	}
	cmd, gone := exec.Command(s.remora, s.Args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr, cmd.Env = s.Out, s.Out, append(os.Environ(), s.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGINT}
	require.NoError(t, cmd.Start())
	s.cmd, s.gone = cmd, gone
	go func() { s.exit = cmd.Wait(); close(gone) }() // cleanUp waits for this goroutine
	deadline := time.After(StartLimit)
	for {
		if _, err := os.Stat(s.ready); err == nil {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-gone:
			require.FailNow(t, "remora dev exited before its volumes were mounted", "%v\n%s", s.exit, s.Out)
		case <-deadline:
			require.FailNow(t, "timed out waiting for remora dev to mount its volumes", s.Out.String())
		}
	}
}

// Stop sends SIGINT, like Ctrl-C. It fails the test unless the supervisor exits cleanly and leaves
// no mounts.
func (s *Supervisor) Stop(t *testing.T) {
	t.Helper()
	require.True(t, s.End(syscall.SIGINT), "remora dev did not exit:\n%s", s.Out)
	require.NoError(t, s.exit, s.Out.String())
	mounts, err := Mounts(s.Dir)
	require.NoError(t, err)
	require.Empty(t, mounts)
}

// End sends a signal to the supervisor, and reports whether it exited within StopLimit.
func (s *Supervisor) End(signal syscall.Signal) bool {
	_ = s.cmd.Process.Signal(signal) // the process may have exited
	select {
	case <-s.gone:
		return true
	case <-time.After(StopLimit):
		return false
	}
}

func (s *Supervisor) cleanUp(t *testing.T) {
	if s.cmd == nil {
		return
	}
	if !s.End(syscall.SIGINT) {
		t.Error("remora dev did not exit on SIGINT")
		s.End(syscall.SIGKILL)
	}
	if err := AbortMounts(s.Dir); err != nil {
		t.Errorf("clean up: %v", err)
	}
	if t.Failed() {
		text := s.Out.String()
		t.Logf("output of remora dev:\n%s", text[max(0, len(text)-8000):])
	}
}

// Mount returns the mount point of a pod's volume "data".
func (s *Supervisor) Mount(pod string) string { return filepath.Join(s.Dir, "pods", pod, "data") }

// Command runs remora with args and returns its standard output. If the command fails, its standard
// error is appended.
func (s *Supervisor) Command(limit time.Duration, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, s.remora, args...)
	cmd.Stderr, cmd.Env = &stderr, append(os.Environ(), s.env...)
	out, err := cmd.Output()
	if err != nil {
		out = append(out, stderr.Bytes()...)
	}
	return out, err
}

// Status is the part of the `remora status` output that tests use.
type Status struct{ Pods []Pod }

// Pod is the status of one pod.
type Pod struct {
	Name, Node string
	PID        *int
	Volumes    []struct {
		Name, Volume, Mount, State   string
		Size, Used, Epoch            uint64
		AppliedIndex, CommittedIndex uint64
		Replicas                     []struct{ ID, Pod, Node, Role, State string }
	}
}

// StatusJSON returns the JSON output of `remora status`.
func (s *Supervisor) StatusJSON(t *testing.T) []byte {
	t.Helper()
	out, err := s.Command(time.Minute, "status", "--dir", s.Dir, "-o", "json")
	require.NoError(t, err, "%s", out)
	return out
}

// Status returns the parsed output of `remora status`.
func (s *Supervisor) Status(t *testing.T) Status {
	t.Helper()
	var st Status
	require.NoError(t, json.Unmarshal(s.StatusJSON(t), &st))
	return st
}

// WithDefaultClass gives the class "default" one replica, if a manifest uses that class without
// defining it. Most tests need no replication, and run faster without it.
func WithDefaultClass(manifest string) string {
	if !strings.Contains(manifest, "class: default") || strings.Contains(manifest, "{name: default}") {
		return manifest
	}
	return manifest + "\n---\n{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: default}, spec: {replicas: 1}}\n"
}
