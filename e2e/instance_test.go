package e2e

import (
	"flag"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

const startLimit = supervisor.StartLimit

// instance is a `remora dev` process that belongs to one test.
type instance struct {
	t          *testing.T
	dir        string // the dev directory (--dir)
	args       []string
	out        *supervisor.Output
	supervised *supervisor.Supervisor
}

// These types hold the output of `remora status`.
type (
	status    = supervisor.Status
	podStatus = supervisor.Pod
)

// needRoot skips the test if this process cannot mount FUSE file systems.
func needRoot(t *testing.T) {
	t.Helper()
	supervisor.Need(t)
}

// tempDir is like t.TempDir, but the directory is accessible to all users and is kept if the test
// fails.
func tempDir(t *testing.T) string {
	t.Helper()
	return programs.TempDir(t)
}

// statefulSet returns the manifest of a StatefulSet "db" with a volume "data".
func statefulSet(replicas int, size string) string {
	return withFS(fmt.Sprintf(`
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: %d
  template:
    metadata:
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: %s
        data.remora.dev/class: default
    spec:
      containers:
      - {name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}
`, replicas, size), *blockFS)
}

var noResend = flag.Bool("no-resend", false,
	"in single-pod tests, emulate a kernel before 6.9, which cannot resend FUSE requests")

// startOne starts a StatefulSet with one pod in a new dev directory.
func startOne(t *testing.T) *instance {
	t.Helper()
	needRoot(t)
	return start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Gi"), fmt.Sprintf("--sidecar-arg=--no-resend=%t", *noResend))
}

// start runs `remora dev` on dir and waits until its volumes are mounted. The process is stopped
// when the test ends.
func start(t *testing.T, dir, manifest string, args ...string) *instance {
	t.Helper()
	dev := programs.Start(t, dir, manifest, args...)
	return &instance{t: t, dir: dir, args: dev.Args, out: dev.Out, supervised: dev}
}

// startAgain restarts the supervisor after it has exited, and waits until the volumes are mounted.
func (i *instance) startAgain() {
	i.t.Helper()
	i.supervised.Again(i.t)
}

// stop interrupts the supervisor, like Ctrl-C, and requires a clean exit.
func (i *instance) stop() {
	i.t.Helper()
	i.supervised.Stop(i.t)
}

// end sends a signal to the supervisor and reports whether the supervisor exited in time.
func (i *instance) end(signal syscall.Signal) bool { return i.supervised.End(signal) }

// mount returns the mount point of a pod's volume "data".
func (i *instance) mount(pod string) string { return i.supervised.Mount(pod) }

func (i *instance) status() status {
	i.t.Helper()
	return i.supervised.Status(i.t)
}

func (i *instance) statusJSON() []byte {
	i.t.Helper()
	return i.supervised.StatusJSON(i.t)
}

func (i *instance) pod(name string) podStatus {
	i.t.Helper()
	for _, p := range i.status().Pods {
		if p.Name == name {
			return p
		}
	}
	require.FailNow(i.t, "no such pod", name)
	return podStatus{}
}

// served waits until the pod's volume is mounted by a sidecar whose PID differs from not, and
// returns that sidecar's PID.
func (i *instance) served(pod string, not int) int {
	i.t.Helper()
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); {
		p := i.pod(pod)
		if p.PID != nil && *p.PID != not && p.Volumes[0].State == "Mounted" {
			return *p.PID
		}
		time.Sleep(5 * time.Millisecond)
	}
	require.FailNow(i.t, "no sidecar serves the pod's volume", "%s\n%s", pod, i.out)
	return 0
}

// killSidecar kills the pod's sidecar with SIGKILL and waits until a new sidecar serves the volume.
func (i *instance) killSidecar(pod string) {
	i.t.Helper()
	pid := i.served(pod, 0)
	require.NoError(i.t, syscall.Kill(pid, syscall.SIGKILL))
	i.served(pod, pid)
}

// within returns a view of the instance that reports to a subtest.
func (i *instance) within(t *testing.T) *instance {
	view := *i
	view.t = t
	return &view
}
