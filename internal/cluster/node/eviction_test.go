package node_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/cluster/node"
)

// TestEviction checks that volumes respect the eviction thresholds that the kubelet reports. New
// thresholds take effect after a plugin restart, without restarting pods.
func TestEviction(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.EvictionHard = "" })
	report := func(nodefs string) {
		r.api.put("/configz", map[string]any{"metadata": map[string]any{}, "kubeletconfig": map[string]any{
			"evictionHard": map[string]string{"memory.available": "100Mi", "nodefs.available": nodefs}}})
		r.plugin.end(syscall.SIGTERM)
		r.cfg.Kubelet = r.api.server.Listener.Addr().String()
		r.start()
	}
	report("99.9%")
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	r.sidecar(p)
	r.serves(p, 1)
	file := filepath.Join(r.target(p, "data"), "file")
	require.ErrorIs(t, os.WriteFile(file, []byte("x"), 0o600), syscall.ENOSPC)
	var fs unix.Statfs_t
	require.NoError(t, unix.Statfs(filepath.Dir(file), &fs))
	require.Zero(t, fs.Bavail, "df shows no free space")
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "DiskNearlyFull") })
	require.Positive(t, r.metric("remora_node_disk_kept_free_bytes"))

	report("100%") // disables the threshold, as 0% does
	r.eventually("the volume accepts writes", func() bool { return os.WriteFile(file, []byte("x"), 0o600) == nil })
	require.Zero(t, r.metric("remora_node_disk_kept_free_bytes"))

	r.plugin.end(syscall.SIGTERM)
	r.cfg.Kubelet = "127.0.0.1:1"
	r.start()
	require.Zero(t, r.metric("remora_node_disk_kept_free_bytes"), "the saved thresholds apply while the kubelet is unreachable")
}

func TestEvictionHard(t *testing.T) {
	for _, bad := range []string{"nodefs.available=10%", "10%", "nodefs.available<x", "nodefs.available<101%", "nodefs.available<-1%", "imagefs.available<-1Gi", "nodefs.available<NaN%", ","} {
		err := node.Run(t.Context(), node.Config{EvictionHard: bad, Logger: slog.New(slog.DiscardHandler)})
		require.ErrorContains(t, err, "--eviction-hard", bad)
		require.ErrorContains(t, err, "allowed", bad)
	}
	err := node.Run(t.Context(), node.Config{EvictionHard: "memory.available<100Mi, nodefs.available<10%,imagefs.available<5Gi,nodefs.inodesFree<5%"})
	require.ErrorContains(t, err, "--node")
	require.NotContains(t, err.Error(), "--eviction-hard")
}
