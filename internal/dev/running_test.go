package dev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// limit is the timeout for every wait in these tests. It is more than ten times what any of them
// needs.
const limit = 3 * time.Minute

const statefulSet = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %s, namespace: %s}
spec:
  replicas: %d
  template:
    metadata:
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 1Gi
        data.remora.dev/class: single
    spec:
      containers:
      - name: app
        image: app
        volumeMounts: [{name: data, mountPath: /data}]
`

func set(name, namespace string, replicas int) string {
	return fmt.Sprintf(statefulSet, name, namespace, replicas)
}

// running is a supervisor that runs as a child process of the test.
type running struct {
	t     *testing.T
	cmd   *exec.Cmd
	dir   string
	ready string
	out   *output
}

// output collects a supervisor's output. It is safe for concurrent use.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

func needFUSE(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount FUSE")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("needs /dev/fuse: ", err)
	}
}

func start(t *testing.T, dir, manifest string) *running {
	t.Helper()
	return startWithBudget(t, dir, manifest, 0)
}

func startWithBudget(t *testing.T, dir, manifest string, budget time.Duration) *running {
	t.Helper()
	needFUSE(t)
	checkMountsAtEnd(t, dir)
	r := &running{t: t, dir: dir, ready: filepath.Join(t.TempDir(), "ready"), out: &output{}}
	r.cmd = exec.Command("/proc/self/exe", "supervisor", dir, r.ready, manifest, budget.String())
	r.cmd.Stdout, r.cmd.Stderr = r.out, r.out
	r.cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0")
	r.cmd.WaitDelay = time.Second
	// The session identifies the supervisor's descendants. It also lets the supervisor survive a
	// SIGKILL to the test's process group, and unmount.
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// The supervisor stops when this pipe closes. Pdeathsig would also stop it when the starting
	// thread exits.
	_, err := r.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, r.cmd.Start())
	// These are two cleanups, so that the checks also run if stop fails.
	t.Cleanup(func() {
		assert.Empty(t, killSession(t, r.cmd.Process.Pid), "processes outlived their supervisor")
		if t.Failed() {
			t.Log(r.out.String())
		}
	})
	t.Cleanup(func() {
		if r.cmd.ProcessState == nil {
			r.stop()
		}
	})
	return r
}

// stop sends SIGTERM, waits for a clean exit, and checks that no mount, ready file or socket
// remains.
func (r *running) stop() {
	r.t.Helper()
	require.NoError(r.t, r.cmd.Process.Signal(syscall.SIGTERM))
	kill := time.AfterFunc(limit, func() { _ = r.cmd.Process.Kill() })
	defer kill.Stop()
	require.NoError(r.t, r.cmd.Wait(), "exit code 0")
	require.Empty(r.t, mountsBelow(r.t, r.dir))
	require.NoFileExists(r.t, r.ready)
	require.NoFileExists(r.t, filepath.Join(r.dir, "control.sock"))
}

func (r *running) waitReady() {
	r.t.Helper()
	r.eventually("the ready file", func() bool {
		b, err := os.ReadFile(r.ready)
		return err == nil && string(b) == "ready\n"
	})
}

// waitOutput waits for text in the output, which may arrive later than what it reports.
func (r *running) waitOutput(text string) {
	r.t.Helper()
	r.eventually("output "+text, func() bool { return strings.Contains(r.out.String(), text) })
}

func (r *running) eventually(what string, ok func() bool) {
	r.t.Helper()
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if ok() {
			return
		}
	}
	r.t.Fatalf("no %s\n%s", what, r.out)
}

func (r *running) status() status.Report {
	r.t.Helper()
	// Status must return even while a sidecar hangs.
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	report, err := Status(ctx, r.dir)
	require.NoError(r.t, err)
	return report
}

func (r *running) pod(name string) status.Pod {
	r.t.Helper()
	for _, p := range r.status().Pods {
		if p.Name == name {
			return p
		}
	}
	r.t.Fatalf("no pod %s", name)
	return status.Pod{}
}

// pid waits until the pod is served by a sidecar whose PID differs from before, and returns that
// PID.
func (r *running) pid(name string, before int) (pid int) {
	r.t.Helper()
	r.eventually("sidecar of "+name, func() bool {
		p := r.pod(name)
		if p.PID == nil || *p.PID == before || p.Volumes[0].State != status.Mounted {
			return false
		}
		pid = *p.PID
		return true
	})
	return pid
}

// checkMount checks from a child process that the pod's volume is mounted. The root of a mount is
// inode 1, unlike the mount point underneath.
func (r *running) checkMount(pod string) error {
	out, err := r.stat(pod)
	if err != nil || out != "1\n" {
		return fmt.Errorf("%s: %w", out, err)
	}
	return nil
}

func (r *running) stat(pod string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "stat", "-c", "%i", filepath.Join(r.dir, "pods", pod, "data"))
	// Abort the mount, because a signal does not wake a process whose FUSE request the server has
	// already read.
	cmd.Cancel = func() error {
		_, err := holder.Sweep(r.dir, slog.New(slog.DiscardHandler))
		return errors.Join(err, cmd.Process.Kill())
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mountsBelow(t *testing.T, dir string) (found []string) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	require.NoError(t, err)
	for line := range strings.Lines(string(b)) {
		if strings.Contains(line, dir+"/") {
			found = append(found, line)
		}
	}
	return found
}

func hold(t *testing.T, dir, node, file string) (release func()) {
	path := filepath.Join(dir, "nodes", node, "default", file)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	return func() { require.NoError(t, os.Remove(path)) }
}
