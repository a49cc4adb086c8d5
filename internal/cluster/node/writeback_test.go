package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

const shortStall = 500 * time.Millisecond

// connectionOf returns the fusectl directory of a block volume in a process's mount namespace. The
// connection is aborted after the test, so that a failure leaves no process behind.
func connectionOf(t *testing.T, p *process, target string) string {
	table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", p.Process.Pid))
	require.NoError(t, err)
	defer table.Close()
	mounts, err := mountinfo.GetMountsFromReader(table, mountinfo.SingleEntryFilter(block.BackingDir(target)))
	require.NoError(t, err)
	require.Len(t, mounts, 1)
	dir := fmt.Sprintf("/proc/%d/root/sys/fs/fuse/connections/%d", p.Process.Pid, mounts[0].Minor)
	abort, err := os.OpenFile(dir+"/abort", os.O_WRONLY, 0)
	require.NoError(t, err)
	t.Cleanup(func() {
		_, _ = abort.WriteString("1") // the connection is usually gone
		abort.Close()
	})
	return dir
}

// threadsOf returns the number of a process's threads that have not finished exiting.
func threadsOf(pid int) (n int) {
	stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, file := range stats {
		if stat, err := os.ReadFile(file); err == nil && !strings.Contains(string(stat), ") Z ") {
			n++
		}
	}
	return n
}

func childrenOf(p *process) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.Process.Pid))
	for _, file := range lists {
		text, _ := os.ReadFile(file) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
	}
	return pids
}

// TestKilledPluginExitsAsLastUserOfADisk: when a node is stopped, the plugin may be the last process
// that has a block volume mounted, and the last that holds its connection open.
func TestKilledPluginExitsAsLastUserOfADisk(t *testing.T) {
	longtest.Skip(t)
	r := newRig(t, nil)
	r.plugin.kill()
	r.unshare = syscall.CLONE_NEWNS
	r.start()
	r.unshare = 0
	p := r.blockPod("node")
	r.publishAll(p)
	// The pod's disks volume is mounted only in the plugin's mount namespace, so the test builds
	// its own.
	disks := filepath.Join(r.dir, "disks")
	for name, source := range map[string]string{
		"run":    filepath.Join(r.cfg.KubeletDir, "plugins/remora.dev/pods", string(p.UID), "run"),
		"disk-0": filepath.Join(r.cfg.Root, "default/disk-0"),
	} {
		require.NoError(t, os.MkdirAll(filepath.Join(disks, name), 0o755))
		require.NoError(t, unix.Mount(source, filepath.Join(disks, name), "", unix.MS_BIND, ""))
	}
	s := r.sidecarAt(p, "node", disks)
	connectionOf(t, r.plugin, r.target(p, "data"))
	file := fmt.Sprintf("/proc/%d/root%s/file", r.plugin.Process.Pid, r.target(p, "data"))
	r.eventually("the disk is mounted", func() bool { return os.WriteFile(file, nil, 0o600) == nil })
	s.kill()
	r.eventually("the helpers end", func() bool { return len(childrenOf(r.plugin)) == 0 })

	require.NoError(t, r.plugin.Process.Kill())
	r.eventually("the plugin exits", func() bool { return threadsOf(r.plugin.Process.Pid) == 0 })
}

// TestPluginStopsDuringAStuckUnmount: a helper that waits for a hung sidecar must not outlive the
// plugin, whose container could then never stop.
func TestPluginStopsDuringAStuckUnmount(t *testing.T) {
	longtest.Skip(t)
	// The plugin aborts the mount by itself after EndBudget, so the helper must be stuck before then.
	r := newRig(t, func(c *node.Config) { c.EndBudget = 15 * time.Second })
	p := r.blockPod("node")
	r.publishAll(p)
	s := r.sidecar(p)
	target := r.diskAt(r.target(p, "data"))
	r.plugin.kill() // an adopted mount accepts requests without the session's ID
	r.program(filepath.Join(target, "file")).finish()
	require.NoError(t, os.WriteFile(filepath.Join(target, "dirty"), nil, 0o600))
	require.NoError(t, s.Process.Signal(syscall.SIGSTOP))
	p.DeletionTimestamp = new(metav1.Now())
	r.api.put(podPath("default", "db-0"), p)
	r.start()
	connection := connectionOf(t, r.plugin, target)
	asked := make(chan error, 1)
	go func() {
		request := map[string]any{"op": "disk", "volume": "data", "disk": block.Request{Op: block.Unmount}}
		asked <- holder.Call(t.Context(), r.socket(p), request, new(any))
	}()
	var helpers []int
	r.eventually("the unmount is stuck", func() bool {
		waiting, _ := os.ReadFile(connection + "/waiting")
		helpers = childrenOf(r.plugin)
		return string(waiting) != "0\n" && len(helpers) == 1
	})

	r.plugin.end(syscall.SIGTERM)
	<-asked
	r.eventually("the helper exits", func() bool { return threadsOf(helpers[0]) == 0 })
}

// TestHoldWritesBackWhenItStops checks that Hold flushes a block volume's unsynced data on shutdown
// while the sidecar is still serving.
func TestHoldWritesBackWhenItStops(t *testing.T) {
	longtest.Skip(t)
	r := newHoldRig(t)
	p := r.blockPod("privileged")
	c := r.container(p)
	require.NoError(t, os.WriteFile(filepath.Join(r.diskAt(c.mount()), "last"), []byte("not synced"), 0o600))
	require.Equal(t, "db-0", r.api.volume("default", "data-db-0").Status.Summary.Pod)
	p.DeletionTimestamp = new(metav1.Now())
	r.api.put(podPath("default", "db-0"), p)
	c.hold.end(syscall.SIGTERM)
	c.side.kill()
	require.Empty(t, r.mountsOfRoot())
	require.Empty(t, r.api.volume("default", "data-db-0").Status.Summary.Pod)

	c = r.container(r.blockPod("privileged"))
	last, err := r.read(filepath.Join(r.diskAt(c.mount()), "last"))
	require.NoError(t, err)
	require.Equal(t, "not synced", string(last))
}

// TestSweepOfAnUnservedDisk checks that a block volume is cleaned up after its holder has exited,
// although its hung sidecar keeps the FUSE connection open.
func TestSweepOfAnUnservedDisk(t *testing.T) {
	longtest.Skip(t)
	r := newHoldRig(t)
	r.cfg.EndBudget = shortStall
	c := r.container(r.blockPod("privileged"))
	require.NoError(t, os.WriteFile(filepath.Join(r.diskAt(c.mount()), "dirty"), nil, 0o600))
	require.NoError(t, c.side.Process.Signal(syscall.SIGSTOP))
	c.hold.kill()

	other := r.container(r.privileged("other"))
	r.serves(other.p, 1)
	r.eventually("the sweep ends", func() bool { return len(names(t, filepath.Join(r.cfg.Root, ".mounts/pods"))) == 2 })
	other.side.end(syscall.SIGTERM)
	other.hold.end(syscall.SIGTERM)
	require.True(t, other.hold.ProcessState.Success())
	require.Empty(t, r.mountsOfRoot())
}
