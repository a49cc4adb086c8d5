package node_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/longtest"
)

const ext4Flag = ",fs=ext4"

func (r *rig) blockPod(mode string) *corev1.Pod {
	return r.api.pod("default", "db-0", "n1", []string{"data"}, func(p *corev1.Pod) {
		p.Spec.InitContainers[0].Args = []string{"sidecar", "--mode=" + mode, "--volume=" + flagOf("data") + ext4Flag}
	})
}

// fsFlagOf returns the suffix that blockPod adds to the --volume flag, or "" for other volumes.
func fsFlagOf(p *corev1.Pod, volume string) string {
	if slices.Contains(p.Spec.InitContainers[0].Args, "--volume="+flagOf(volume)+ext4Flag) {
		return ext4Flag
	}
	return ""
}

func hasDisk(target string) bool {
	mounts, _ := host.MountsBelow(target)
	return len(mounts) == 2 && mounts[1].Type == "ext4"
}

func (r *rig) diskAt(target string) string {
	r.t.Helper()
	r.eventually("the disk is mounted", func() bool { return hasDisk(target) })
	return target
}

// TestDiskOfAPod covers a block volume in privileged mode. The disk stays mounted across a sidecar
// upgrade, a new holder adopts it, and unsynced data is written back when the pod terminates.
func TestDiskOfAPod(t *testing.T) {
	longtest.Skip(t)
	r := newHoldRig(t)
	p := r.blockPod("privileged")
	c := r.container(p)
	dir := r.diskAt(c.mount())
	c.side.end(syscall.SIGTERM)
	require.True(t, hasDisk(dir))
	c.startSide()
	r.program(filepath.Join(dir, "file")).finish()
	c.hold.kill()
	c.startHold()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "last"), []byte("not synced"), 0o600))
	r.serves(p, 2)
	p.DeletionTimestamp = new(metav1.Now())
	r.api.put(podPath("default", "db-0"), p)
	c.side.end(syscall.SIGTERM)
	c.hold.end(syscall.SIGTERM)
	require.Empty(t, r.mountsOfRoot())

	c = r.container(r.blockPod("privileged"))
	last, err := r.read(filepath.Join(r.diskAt(c.mount()), "last"))
	require.NoError(t, err)
	require.Equal(t, "not synced", string(last))
	c.side.end(syscall.SIGTERM)
	c.hold.end(syscall.SIGTERM)
}

// TestSidecarIsKilledAfterTheGracePeriod checks that unsynced writes from before and after the preStop
// hook survive, although the sidecar has no time to unmount the disk.
func TestSidecarIsKilledAfterTheGracePeriod(t *testing.T) {
	longtest.Skip(t)
	r := newRig(t, nil)
	r.status = freePort(t)
	old := r.blockPod("node")
	r.publishAll(old)
	s := r.sidecar(old)
	dir := r.diskAt(r.target(old, "data"))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "before"), []byte("before"), 0o600))
	require.Zero(t, r.diskSyncs())

	res, err := http.Post("http://"+r.status+"/terminating", "", nil)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	r.eventually("the disk is synced", func() bool { return r.diskSyncs() > 0 })
	require.NoError(t, os.WriteFile(filepath.Join(dir, "after"), []byte("after"), 0o600))
	overlapping := r.diskSyncs() + 1
	r.eventually("the disk is synced again", func() bool { return r.diskSyncs() > overlapping })
	s.kill()
	r.unpublish(old, "data", "remora-disks")

	next := r.blockPod("node")
	r.publishAll(next)
	r.sidecar(next)
	dir = r.diskAt(r.target(next, "data"))
	for _, name := range []string{"before", "after"} {
		content, err := r.read(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, name, string(content))
	}
	r.unpublish(next, "data", "remora-disks")
}

// diskSyncs returns how often the sidecar at r.status has synced its disk.
func (r *rig) diskSyncs() float64 {
	const series = `remora_volume_block_operation_duration_seconds_count{operation="sync",outcome="ok",volume="data-db-0"}`
	return max(r.metricAt(r.status, series), 0)
}

// TestTwoPodsForADisk checks that the file system of a force-deleted pod that keeps running is fenced before
// the next pod's is mounted. It then corrupts the superblock, and finally requests the volume in filesystem mode.
func TestTwoPodsForADisk(t *testing.T) {
	longtest.Skip(t)
	r := newRig(t, func(c *node.Config) { c.WriteBackWait = shortStall })
	old := r.blockPod("node")
	r.publishAll(old)
	s := r.sidecar(old)
	writer := r.program(filepath.Join(r.diskAt(r.target(old, "data")), "file"))
	next := r.blockPod("node")
	r.publishAll(next)
	require.Error(t, os.WriteFile(filepath.Join(r.target(old, "data"), "late"), nil, 0o600))
	require.Error(t, writer.wait())
	_ = s.wait() // the sidecar exits because its mount was aborted
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "VolumeFenced") })
	s = r.sidecar(next)
	target := r.diskAt(r.target(next, "data"))
	b, err := r.read(filepath.Join(target, "file"))
	require.NoError(t, err)
	require.Contains(t, string(b), "line 9\n")
	r.unpublish(old, "data", "remora-disks")
	require.Empty(t, names(t, filepath.Dir(r.target(old, "data"))), "the kubelet can only remove an empty directory")

	r.eventually("the disk is unmounted", func() bool { return syscall.Unmount(target, 0) == nil })
	file := filepath.Join(filepath.Dir(target), ".mount.disk/disk")
	require.NoError(t, exec.Command("flock", file, "dd", "if=/dev/zero", "of="+file, "count=4", "conv=notrunc").Run())
	s.kill()
	r.sidecar(next)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "DiskDamaged") })
	r.unpublish(next, "data", "remora-disks")
	require.Empty(t, r.mounts())

	files := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	require.ErrorContains(t, r.publishMount(files, "data"), "is a block volume with ext4 and cannot be converted")
}

func TestNoBlockVolumes(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.NoBlockVolumes = true })
	require.ErrorContains(t, r.publishMount(r.blockPod("node"), "data"), "block mode is disabled on node n1")
}
