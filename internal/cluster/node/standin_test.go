package node_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/longtest"
)

// buildSidecar builds the program of a stand-in, which has no shared libraries in its root directory.
func buildSidecar(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "remora")
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", program, "../../../cmd/remora")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

// killedWithDirtyFile starts a pod with a block-backed volume, writes a file, and kills the sidecar.
func (r *rig) killedWithDirtyFile(content []byte) *corev1.Pod {
	p := r.blockPod("node")
	r.publishAll(p)
	s := r.sidecar(p)
	require.NoError(r.t, os.WriteFile(filepath.Join(r.diskAt(r.target(p, "data")), "file"), content, 0o600))
	s.kill()
	r.eventually("the mount is unserved", func() bool { return r.metric("remora_node_unserved_mounts") == 1 })
	return p
}

// stalledStandIn terminates a pod whose Volume cannot be read, so that its stand-in waits. It returns the
// stand-in's directory in /proc.
func (r *rig) stalledStandIn(p *corev1.Pod) (proc string) {
	r.api.failing(func(_, path string) int {
		if path == volumePath(p.Namespace, "data-db-0") {
			return http.StatusServiceUnavailable
		}
		return 0
	})
	r.terminate(p)
	r.eventually("the stand-in runs", func() bool {
		return slices.ContainsFunc(childrenOf(r.plugin), func(pid int) bool {
			proc = fmt.Sprint("/proc/", pid)
			arguments, _ := os.ReadFile(proc + "/cmdline") // the process may have ended
			return bytes.HasPrefix(arguments, []byte("/bin/remora\x00sidecar"))
		})
	})
	return proc
}

func TestStandIn(t *testing.T) {
	longtest.Skip(t)
	needFUSE(t)
	program, unsynced := buildSidecar(t), bytes.Repeat([]byte("unsynced"), 1<<17)
	withStandIn := func(c *node.Config) { c.Sidecar = program }

	for name, end := range map[string]func(*rig, *corev1.Pod){
		"the volumes are unpublished": func(r *rig, p *corev1.Pod) { r.unpublish(p, "remora-disks", "data") },
		"the containers have exited": func(r *rig, p *corev1.Pod) {
			p.Status = corev1.PodStatus{Phase: corev1.PodFailed, ContainerStatuses: []corev1.ContainerStatus{{}}}
			r.api.put(podPath(p.Namespace, p.Name), p)
			r.eventually("the write-back begins", func() bool { return r.metric("remora_node_stand_ins_total") > 0 })
		},
		"the pod is force-deleted": func(*rig, *corev1.Pod) {}, // the next pod has the same name
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, withStandIn)
			old := r.killedWithDirtyFile(unsynced)
			end(r, old)
			next := r.blockPod("node")
			r.publishAll(next)
			r.sidecar(next)
			content, err := r.read(filepath.Join(r.diskAt(r.target(next, "data")), "file"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(unsynced, content), "the file has other content, of %d bytes", len(content))
			r.unpublish(old, "data", "remora-disks")
			r.unpublish(next, "data", "remora-disks")
			require.Empty(t, r.mounts())
			require.InDelta(t, 1, r.metric("remora_node_stand_ins_total"), 0)
			require.Zero(t, r.metric("remora_node_failed_write_backs_total"))
		})
	}

	t.Run("another volume has records in the same journal", func(t *testing.T) {
		r := newRig(t, withStandIn)
		start := func() (*corev1.Pod, *process) {
			p := r.api.pod("default", "db-0", "n1", []string{"data", "logs"}, func(p *corev1.Pod) {
				p.Spec.InitContainers[0].Args = []string{"sidecar", "--mode=node", "--volume=" + flagOf("data") + ext4Flag, "--volume=" + flagOf("logs")}
			})
			require.NoError(t, r.publishMount(p, "logs"))
			r.publishAll(p)
			s := r.sidecar(p, "data", "logs")
			r.diskAt(r.target(p, "data"))
			return p, s
		}
		files := map[string][]byte{"logs": []byte("a record"), "data": bytes.Repeat(unsynced, 48)} // enough for a checkpoint
		old, s := start()
		for volume, content := range files {
			require.NoError(t, os.WriteFile(filepath.Join(r.target(old, volume), "file"), content, 0o600))
		}
		s.kill()
		r.eventually("the mounts are unserved", func() bool { return r.metric("remora_node_unserved_mounts") == 2 })
		r.unpublish(old, "logs", "data", "remora-disks")

		next, _ := start()
		for volume, want := range files {
			content, err := r.read(filepath.Join(r.target(next, volume), "file"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, content), "the file in %s has other content", volume)
		}
		r.unpublish(next, "logs", "data", "remora-disks")
	})

	t.Run("a mapped file", func(t *testing.T) {
		r := newRig(t, func(c *node.Config) { c.Sidecar, c.EndBudget = program, 2*time.Second })
		start := func() (*corev1.Pod, *process) {
			p := r.api.pod("default", "db-0", "n1", []string{"data", "idle"}, nil)
			require.NoError(t, r.publishMount(p, "idle"))
			r.publishAll(p)
			return p, r.sidecar(p, "data", "idle")
		}
		old, s := start()
		require.NoError(t, os.WriteFile(filepath.Join(r.target(old, "idle"), "file"), nil, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(r.target(old, "data"), "file"), []byte("before"), 0o600))
		file, err := os.OpenFile(filepath.Join(r.target(old, "data"), "file"), os.O_RDWR, 0)
		require.NoError(t, err)
		defer file.Close()
		mapping, err := unix.Mmap(int(file.Fd()), 0, len("before"), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
		require.NoError(t, err)
		s.kill()
		r.eventually("the mounts are unserved", func() bool { return r.metric("remora_node_unserved_mounts") == 2 })
		copy(mapping, "stored")
		r.terminate(old)
		r.eventually("the mounts are aborted", func() bool { return r.metric("remora_node_aborted_mounts_total") == 2 })
		require.NoError(t, unix.Munmap(mapping))
		r.unpublish(old, "idle", "data", "remora-disks")

		next, _ := start()
		content, err := r.read(filepath.Join(r.target(next, "data"), "file"))
		require.NoError(t, err)
		require.Equal(t, "stored", string(content))
		require.Zero(t, r.metric("remora_node_failed_write_backs_total"))
		r.unpublish(next, "idle", "data", "remora-disks")
	})

	t.Run("a raw device", func(t *testing.T) {
		r := newRig(t, func(c *node.Config) { c.Sidecar, c.EndBudget = program, waitTimeout })
		open := func(p *corev1.Pod) (*process, *os.File) {
			s := r.startClaimPod(p)
			r.eventually("the device has its size", func() bool { size, _ := block.RawSize(r.target(p, pvName)); return size > 0 })
			device, err := os.OpenFile(r.target(p, pvName), os.O_RDWR, 0)
			require.NoError(t, err)
			t.Cleanup(func() { device.Close() })
			return s, device
		}
		old := r.devicePod()
		s, device := open(old) // it stays open, as in the kubelet, because the last close would flush it
		_, err := device.Write(unsynced)
		require.NoError(t, err)
		s.kill()
		r.eventually("the mount is unserved", func() bool { return r.metric("remora_node_unserved_mounts") == 1 })
		r.unpublish(old, pvName, "remora-disks")

		next := r.claimPod(old.Name, "n1")
		next.Spec.Containers = old.Spec.Containers
		r.api.put(podPath(next.Namespace, next.Name), next)
		s, device = open(next)
		content := make([]byte, len(unsynced))
		_, err = device.ReadAt(content, 0)
		require.NoError(t, err)
		require.True(t, bytes.Equal(unsynced, content), "the device has other content")
		s.kill()
		r.eventually("the mount is unserved", func() bool { return r.metric("remora_node_unserved_mounts") == 1 })
		standIns := 2.0
		if unix.Cachestat(uint(device.Fd()), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0) == nil {
			standIns = 1 // the plugin can see that the device is clean
		}
		r.unpublish(next, pvName, "remora-disks")
		require.InDelta(t, standIns, r.metric("remora_node_stand_ins_total"), 0)
	})

	t.Run("it is confined, and its failure is reported", func(t *testing.T) {
		r := newRig(t, func(c *node.Config) { c.Sidecar, c.EndBudget = program, time.Second })
		p := r.killedWithDirtyFile(unsynced)
		proc := r.stalledStandIn(p)
		require.Equal(t, []string{"bin", "disk-0", "proc", "run"}, names(t, proc+"/root"))
		status, err := os.ReadFile(proc + "/status")
		require.NoError(t, err)
		require.Regexp(t, `(?s)\nUid:(\t65534){4}\n.*\nNSpid:[\t\d]+\t1\n.*\nCapPrm:\t0+\n.*\nNoNewPrivs:\t1\n`, string(status))
		require.NoDirExists(t, proc+"/root/proc/"+strconv.Itoa(r.plugin.Process.Pid))
		r.eventually("the event", func() bool { return contains(r.api.reasons(p.Name), "WriteBackFailed") })
		r.unpublish(p, "data", "remora-disks")
		require.Empty(t, r.mounts())
		require.InDelta(t, 1, r.metric("remora_node_failed_write_backs_total"), 0)
	})

	t.Run("it ends with the plugin, and leaves nothing behind", func(t *testing.T) {
		r := newRig(t, func(c *node.Config) { c.Sidecar, c.EndBudget = program, time.Second })
		old := r.killedWithDirtyFile(unsynced)
		proc := r.stalledStandIn(old)
		r.plugin.kill()
		r.eventually("the stand-in has ended", func() bool {
			arguments, _ := os.ReadFile(proc + "/cmdline") // a zombie has none
			return len(arguments) == 0
		})
		r.api.failing(nil)
		r.start()
		r.unpublish(old, "data", "remora-disks")
		require.Empty(t, r.mounts())

		next := r.blockPod("node")
		r.publishAll(next)
		r.sidecar(next)
		require.NoError(t, os.WriteFile(filepath.Join(r.diskAt(r.target(next, "data")), "file"), unsynced, 0o600))
		r.unpublish(next, "data", "remora-disks")
	})
}
