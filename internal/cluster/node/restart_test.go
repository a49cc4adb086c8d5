package node_test

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestPluginRestarts checks that killing or stopping the plugin does not disturb a writing
// application. The sidecar returns its descriptor to the new plugin, so the sidecar can then
// restart too.
func TestPluginRestarts(t *testing.T) {
	longtest.Skip(t)
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	epoch := 1
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		r.plugin.end(sig)
		writer.progress()
		r.start()
		r.serves(p, epoch)
		r.publishAll(p) // a restarted kubelet publishes all volumes again
		s.kill()
		s = r.sidecar(p)
		epoch++
		r.serves(p, epoch)
		writer.progress()
	}
	writer.finish()
	r.plugin.kill()
	r.start()
	r.serves(p, epoch)
	r.unpublish(p, "data", "remora-disks")
	require.Empty(t, r.mounts())
	_ = s.wait() // a sidecar exits when its mount is removed
	require.Zero(t, r.metric("remora_node_mounts"))
}

// TestUnpublishedAfterBothDied unpublishes through a restarted plugin that has only its state file,
// and no sidecar.
func TestUnpublishedAfterBothDied(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	r.program(filepath.Join(r.target(p, "data"), "file")).finish()
	r.plugin.kill()
	s.kill()
	r.start()
	r.unpublish(p, "data", "remora-disks")
	require.Empty(t, r.mounts())
	require.Empty(t, names(t, filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/state")))
}

// TestUnpublishedUnserved checks that unserved mounts, on which any access would block, are
// unpublished immediately. It covers a pod that never had a sidecar, and a pod whose sidecar was
// killed during writes. The hang budgets are too long to help.
func TestUnpublishedUnserved(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.HangBudget, c.EndBudget = time.Hour, time.Hour })
	never := r.api.pod("default", "never-0", "n1", []string{"data"}, nil)
	r.publishAll(never)
	r.unpublish(never, "data", "remora-disks")
	require.Empty(t, r.mounts())

	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	s.kill()
	r.unpublish(p, "data", "remora-disks")
	require.Error(t, writer.wait())
	require.Empty(t, r.mounts())
}

// TestLostConnection kills the plugin and the sidecar together, which closes the last FUSE
// descriptor. Applications get errors, the pod gets an event, and the next sidecar gets a new mount
// with all the data.
func TestLostConnection(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	file := filepath.Join(r.target(p, "data"), "file")
	writer := r.program(file)
	r.eventually("the state file records the mount as served", func() bool { return r.stateContains(p, `"served": true`) })
	r.plugin.kill()
	s.kill()
	require.Error(t, writer.wait())
	r.start()
	r.sidecar(p)
	r.serves(p, 2)
	b, err := r.read(file)
	require.NoError(t, err)
	require.Contains(t, string(b), "line 0\n")
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeMountedAnew") })
	r.program(file + "2").finish()
}

// TestHangBudget checks that a mount is aborted when it stays unserved, and that the next sidecar
// gets a new mount.
func TestHangBudget(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.HangBudget = 300 * time.Millisecond })
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	file := filepath.Join(r.target(p, "data"), "file")
	writer := r.program(file)
	s.kill()
	require.Error(t, writer.wait())
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeAborted") })
	require.EqualValues(t, 1, r.metric("remora_node_aborted_mounts_total"))
	r.sidecar(p)
	r.serves(p, 2)
	_, err := r.read(file)
	require.NoError(t, err)
	r.program(file + "2").finish()
}

// TestHangBudgetOutlivesThePlugin checks that a restarted plugin also aborts a mount whose
// descriptor it never gets back.
func TestHangBudgetOutlivesThePlugin(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.HangBudget = 300 * time.Millisecond })
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	r.eventually("the state file records the mount as served", func() bool { return r.stateContains(p, `"served": true`) })
	require.NoError(t, s.Process.Signal(syscall.SIGSTOP)) // a stopped sidecar holds the descriptor but never returns it
	r.plugin.kill()
	r.start()
	require.Error(t, writer.wait())
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeAborted") })
}

// TestEndingPod checks that a deleted pod's mount is aborted after EndBudget. Its sidecar will not
// restart, and a process blocked on the mount could not be killed.
func TestEndingPod(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.EndBudget = 300 * time.Millisecond })
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	r.api.remove(podPath("default", "db-0"))
	writer.progress()
	s.kill()
	require.Error(t, writer.wait())
	r.unpublish(p, "data", "remora-disks")
	require.Empty(t, r.mounts())
}

// TestEndedPod checks that a mount is closed as soon as all of its pod's containers have exited,
// because the kubelet would block on it. While any container runs, a terminating pod can still get
// a new sidecar.
func TestEndedPod(t *testing.T) {
	longtest.Skip(t)
	r := newRig(t, func(c *node.Config) { c.HangBudget, c.EndBudget = time.Hour, time.Hour })
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	terminated := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}
	for name, end := range map[string]func(*corev1.Pod){
		"deleted-0":   func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: time.Now()} },
		"completed-0": func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded },
	} {
		p := r.api.pod("default", name, "n1", []string{"data"}, nil)
		r.publishAll(p)
		s := r.sidecar(p)
		writer := r.program(filepath.Join(r.target(p, "data"), "file"))
		report := func(sidecar, app corev1.ContainerState) {
			now := p.DeepCopy()
			end(now)
			now.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: "remora", State: sidecar}}
			now.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "app", State: app}}
			r.api.put(podPath("default", name), now)
		}
		report(terminated, running)
		s.kill()
		asked := r.api.gets(podPath("default", name))
		r.eventually("the plugin has read the pod twice", func() bool { return r.api.gets(podPath("default", name)) > asked+1 })
		s = r.sidecar(p)
		r.serves(p, 2)
		writer.progress()
		s.kill()
		report(terminated, terminated)
		require.Error(t, writer.wait(), "the writer fails without waiting for the hang budget")
		r.unpublish(p, "data", "remora-disks")
		require.Empty(t, r.mounts())
		require.NotContains(t, r.api.reasons(name), "VolumeAborted", "closing the mount of an exited pod is not reported")
	}
}

// TestAPIServerUnavailable checks that the plugin and running sidecars work without the API server,
// and that a starting sidecar waits for it.
func TestAPIServerUnavailable(t *testing.T) {
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	s := r.sidecar(p)
	writer := r.program(filepath.Join(r.target(p, "data"), "file"))
	r.api.setUnavailable(true)
	r.plugin.kill()
	r.start()
	r.serves(p, 1)
	writer.progress()
	s.kill()
	r.sidecar(p)
	r.eventually("the sidecar has retried its request", func() bool { return r.metric(`remora_node_sidecar_requests_total{op="get"}`) > 1 })
	r.api.setUnavailable(false)
	r.serves(p, 2)
	writer.progress()
	writer.finish()
}
