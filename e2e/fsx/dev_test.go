package fsx

import (
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

const startLimit = supervisor.StartLimit

const annotated = `
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: single}
spec: {replicas: 1}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: unsealed}
spec: {replicas: 1, sealing: "off"}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: serial}
spec: {replicas: 1, directIO: serial}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: pipelined}
spec: {replicas: 3, locality: preferred, nodeSelector: {pool: storage}, remoteWrites: pipelined, peerReads: whenBusy}
---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: remote}
spec: {replicas: 3, locality: preferred, nodeSelector: {pool: storage}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 1
  template:
    spec:
      containers:
      - {name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}
    metadata:
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 8Gi
`

// These manifests give the pod db-0 a volume of each kind.
const (
	encrypted   = annotated + "        data.remora.dev/class: single\n"
	unencrypted = annotated + "        data.remora.dev/class: unsealed\n"
	serial      = annotated + "        data.remora.dev/class: serial\n"
	pipelined   = annotated + "        data.remora.dev/class: pipelined\n"
	remoteMount = annotated + "        data.remora.dev/class: remote\n"
	sharedClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: common}
spec: {storageClassName: remora-shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 8Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  template:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: common}}]
`
)

// instance is a `remora dev` process with one volume, which belongs to one test.
type instance struct {
	t          *testing.T
	dir        string
	mount      string // mount point of the volume
	out        *supervisor.Output
	supervised *supervisor.Supervisor
}

// startDev starts `remora dev` and waits until its volume is mounted. The process is stopped when
// the test ends.
func startDev(t *testing.T, manifest string, flags ...string) *instance {
	t.Helper()
	supervisor.Need(t)
	dev := programs.Start(t, filepath.Join(tempDir(t), "dev"), manifest, flags...)
	return &instance{t: t, dir: dev.Dir, mount: dev.Mount("db-0"), out: dev.Out, supervised: dev}
}

// tempDir is like t.TempDir, but the directory is kept if the test fails.
func tempDir(t *testing.T) string {
	t.Helper()
	return programs.TempDir(t)
}

// start restarts `remora dev` after it has exited, and waits until the volume is mounted.
func (i *instance) start() {
	i.t.Helper()
	i.supervised.Again(i.t)
}

// stop interrupts `remora dev`, like Ctrl-C, and requires a clean exit.
func (i *instance) stop() {
	i.t.Helper()
	i.supervised.Stop(i.t)
}

// command runs a remora command and returns its output.
func (i *instance) command(limit time.Duration, args ...string) ([]byte, error) {
	return i.supervised.Command(limit, args...)
}

// check stops `remora dev` and verifies all data of the volume with `remora check`.
func (i *instance) check() {
	i.t.Helper()
	i.stop()
	out, err := i.command(10*time.Minute, "check", i.dir)
	require.NoError(i.t, err, "remora check: %s", out)
	require.Regexp(i.t, `checked [13] replicas?: 0 findings`, string(out))
}

// status holds the sidecar's PID and the volume's used bytes, as reported by `remora status`.
type status struct {
	PID  *int
	Used uint64
}

func (i *instance) status() status {
	i.t.Helper()
	all := i.supervised.Status(i.t)
	require.NotEmpty(i.t, all.Pods)
	require.Len(i.t, all.Pods[0].Volumes, 1)
	return status{all.Pods[0].PID, all.Pods[0].Volumes[0].Used}
}

var servedAgain = regexp.MustCompile(`msg="volumes are served again" .*pid=(\d+) `)

// kill sends SIGKILL to the sidecar, and returns the PID of the sidecar that serves the volume
// next. If again is set, kill also tries to kill the replacement while it starts.
func (i *instance) kill(pid int, again bool) int {
	i.t.Helper()
	before := len(servedAgain.FindAllString(i.out.String(), -1))
	require.NoError(i.t, syscall.Kill(pid, syscall.SIGKILL))
	if again {
		if next := i.status().PID; next != nil && *next != pid {
			pid = *next                            // it may have begun to serve, and exists until it is reaped
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited
		}
	}
	for deadline := time.Now().Add(startLimit); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		all := servedAgain.FindAllStringSubmatch(i.out.String(), -1)
		if len(all) <= before {
			continue
		}
		if next, err := strconv.Atoi(all[len(all)-1][1]); err == nil && next != pid && syscall.Kill(next, 0) == nil {
			return next
		}
	}
	require.FailNow(i.t, "timed out waiting for the sidecar to restart", i.out.String())
	return 0
}
