package node_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/longtest"
)

// container simulates the privileged sidecar container of one pod: its private directories, and its
// hold and sidecar processes.
type container struct {
	r    *rig
	p    *corev1.Pod
	dir  string
	hold *process
	side *process
}

func newHoldRig(t *testing.T) *rig {
	r := newRig(t, func(c *node.Config) { c.KubeletDir = "" })
	// The kubelet would create this directory for the pods' hostPath.
	require.NoError(t, os.MkdirAll(filepath.Join(r.cfg.Root, ".mounts/pods"), 0o755))
	return r
}

func (r *rig) privileged(name string) *corev1.Pod {
	return r.api.pod("default", name, "n1", []string{"data"}, func(p *corev1.Pod) { p.Spec.InitContainers[0].Args[1] = "--mode=privileged" })
}

// container starts a new container with an empty file system.
func (r *rig) container(p *corev1.Pod) *container {
	r.t.Helper()
	dir, err := os.MkdirTemp(r.dir, "container")
	require.NoError(r.t, err)
	require.NoError(r.t, os.Chmod(dir, 0o755))
	c := &container{r: r, p: p, dir: dir}
	c.startHold()
	c.startSide()
	return c
}

func (c *container) startHold() {
	r := c.r
	cfg := r.cfg
	cfg.KubeletDir = filepath.Join(c.dir, "hold")
	b, err := json.Marshal(cfg)
	require.NoError(r.t, err)
	h, err := json.Marshal(node.Held{Namespace: c.p.Namespace, Pod: c.p.Name, UID: string(c.p.UID), Disks: filepath.Join(c.dir, "disks"),
		KubeletPods: filepath.Join(r.dir, "kubelet/pods")})
	require.NoError(r.t, err)
	c.hold = r.run(roleHold, 0, string(b), r.api.kubeconfig(r.dir), string(h))
}

func (c *container) startSide() {
	c.side = c.r.sidecarAt(c.p, "privileged", filepath.Join(c.dir, "disks"))
}

// killed kills both processes at once, as an OOM kill of the container does.
func (c *container) killed() {
	_ = c.hold.Process.Kill()
	c.side.kill()
	c.hold.kill()
	require.NoError(c.r.t, host.Detach(c.dir)) // a real container's mounts vanish with its mount namespace
}

func (c *container) mount() string {
	return filepath.Join(c.r.cfg.Root, ".mounts/pods", string(c.p.UID), "data")
}

func (r *rig) mountsOfRoot() (all []string) {
	found, err := host.MountsBelow(r.cfg.Root)
	require.NoError(r.t, err)
	for _, m := range found {
		all = append(all, m.Type+" "+strings.TrimPrefix(m.Path, r.cfg.Root))
	}
	return all
}

// TestKubeletInSeparateContainer covers a kubelet that does not share the data directory, and would
// direct application writes into its own container. Nothing is mounted, and an event explains the
// fix.
func TestKubeletInSeparateContainer(t *testing.T) {
	r := newHoldRig(t)
	require.NoError(t, os.RemoveAll(filepath.Join(r.cfg.Root, ".mounts")))
	p := r.privileged("db-0")
	c := r.container(p)
	require.Error(t, c.hold.wait())
	require.Contains(t, r.api.reasons("db-0"), "KubeletApart")
	require.Empty(t, names(t, r.cfg.Root))
}

// TestHold covers a pod's lifecycle in privileged mode. Each process is killed and restarted, as
// remora-init would do, while an application writes. After both are stopped, only the data remains.
func TestHold(t *testing.T) {
	longtest.Skip(t)
	r := newHoldRig(t)
	p := r.privileged("db-0")
	c := r.container(p)
	r.serves(p, 1)
	require.ElementsMatch(t, []string{"run", "disk-0"}, names(t, filepath.Join(c.dir, "disks")))
	for folder, mode := range map[string]os.FileMode{".mounts": 0o700, ".mounts/pods": 0o777, ".keys": 0o700} {
		info, err := os.Stat(filepath.Join(r.cfg.Root, folder))
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm(), folder)
	}
	writer := r.program(filepath.Join(c.mount(), "file"))
	for epoch := 2; epoch < 5; epoch++ {
		c.side.kill()
		c.startSide()
		r.serves(p, epoch)
		writer.progress()
		c.hold.kill()
		writer.progress() // the sidecar keeps serving without the holder
		c.startHold()
		// Until then, the metrics that serves reads count no mounts.
		r.eventually("the mount is recovered", func() bool { return r.metric("remora_node_mounts") == 1 })
		r.serves(p, epoch)
		writer.progress()
	}
	writer.finish()
	o := r.api.volume("default", "data-db-0")
	require.Equal(t, v1alpha1.VolumeReady, o.Status.Phase)
	require.NotEmpty(t, o.Status.KeyID)
	require.FileExists(t, filepath.Join(r.cfg.Root, ".keys/default", string(o.UID)))
	require.Equal(t, "disk-0", o.Status.Members[0].Disk)

	c.side.end(syscall.SIGTERM)
	c.hold.end(syscall.SIGTERM)
	require.True(t, c.hold.ProcessState.Success())
	require.Empty(t, r.mountsOfRoot())
	require.Empty(t, names(t, filepath.Join(r.cfg.Root, ".mounts/pods")))

	r.api.remove(podPath("default", "db-0"))
	next := r.container(r.privileged("db-0"))
	r.serves(next.p, 5)
	b, err := r.read(filepath.Join(next.mount(), "file"))
	require.NoError(t, err)
	require.Contains(t, string(b), "line 0\n")
}

// TestHoldKilledContainer kills a whole sidecar container. Writes to the bare mount point fail, the
// pod's next container remounts the volume and records an event, and after the pod is deleted,
// another pod's container cleans up.
func TestHoldKilledContainer(t *testing.T) {
	longtest.Skip(t)
	r := newHoldRig(t)
	p := r.privileged("db-0")
	c := r.container(p)
	r.serves(p, 1)
	writer := r.program(filepath.Join(c.mount(), "file"))
	c.killed()
	require.Error(t, writer.wait(), "the FUSE connection is closed")
	require.NoError(t, host.Detach(c.mount()))
	require.ErrorIs(t, os.WriteFile(filepath.Join(c.mount(), "lost"), nil, 0o600), unix.EROFS, "the bare mount point rejects writes")

	c = r.container(p)
	r.serves(p, 2)
	b, err := r.read(filepath.Join(c.mount(), "file"))
	require.NoError(t, err)
	require.Contains(t, string(b), "line 9\n", "every line was synced")
	c.killed()
	c = r.container(p) // this time the dead mount is still there
	r.serves(p, 3)
	_, err = r.read(filepath.Join(c.mount(), "file"))
	require.NoError(t, err)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeMountedAnew") })
	c.killed()
	require.NotEmpty(t, r.mountsOfRoot())

	r.api.remove(podPath("default", "db-0"))
	other := r.container(r.privileged("other"))
	r.serves(other.p, 1)
	r.eventually("the other pod's container removes the leftover mounts", func() bool {
		return slices.Equal(asFUSE(r.mountsOfRoot()), []string{"tmpfs /.mounts/pods/" + string(other.p.UID), "fuse.remora /.mounts/pods/" + string(other.p.UID) + "/data"})
	})
	r.eventually("only the other pod's directory and lock file remain", func() bool { return len(names(t, filepath.Join(r.cfg.Root, ".mounts/pods"))) == 2 })
}

// TestHoldRefuses checks that a pod not injected for privileged mode gets an event, no volumes, and
// no leftover mounts.
func TestHoldRefuses(t *testing.T) {
	r := newHoldRig(t)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil) // injected for node mode
	c := r.container(p)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "NotInjected") })
	c.side.end(syscall.SIGTERM)
	c.hold.end(syscall.SIGTERM)
	require.Empty(t, r.mountsOfRoot())
	require.Empty(t, names(t, filepath.Join(r.cfg.Root, ".mounts/pods")))
}

// asFUSE renames the type fuseblk, which volumes have on some kernels, in a list of mounts.
func asFUSE(mounts []string) []string {
	for i, m := range mounts {
		mounts[i] = strings.Replace(m, "fuseblk.", "fuse.", 1)
	}
	return mounts
}
