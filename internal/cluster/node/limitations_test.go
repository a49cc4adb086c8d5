package node_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/sidecar/status"
)

// TestNodeLimitationsAreReported checks that a node's limitations and their fixes appear in the
// pod's events and in its sidecar's status.
func TestNodeLimitationsAreReported(t *testing.T) {
	r := newRig(t, func(c *node.Config) {
		require.NoError(t, unix.Mount("disk", c.Root, "tmpfs", 0, "size=256m"))
		c.Sysctls = sysctls(t, "fs/fuse/max_request_timeout", "30")
	})
	r.status = freePort(t)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	r.publishAll(p)
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "DiskUnfit") })
	r.eventually("the timeout event is recorded", func() bool { return contains(r.api.reasons("db-0"), "FUSETimeout") })
	r.sidecar(p)
	r.serves(p, 1)
	res, err := http.Get("http://" + r.status + "/status")
	require.NoError(t, err)
	defer res.Body.Close()
	var s status.Pod
	require.NoError(t, json.NewDecoder(res.Body).Decode(&s))
	lacks := strings.Join(s.Lacks, "\n")
	require.Contains(t, lacks, "is in memory (tmpfs)")
	require.Contains(t, lacks, "mount it with prjquota")
	require.Contains(t, lacks, "fs.fuse.max_request_timeout=0")
}

func TestAVolatileDataDirectoryGetsNoVolume(t *testing.T) {
	r := newRig(t, func(c *node.Config) {
		require.NoError(t, unix.Mount("disk", c.Root, "tmpfs", 0, "size=256m"))
		c.RefuseVolatile = true
	})
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	require.ErrorContains(t, r.publishMount(p, "data"), "loses data at a restart")
	require.Empty(t, r.mounts())
}

// sysctls creates a stand-in for /proc/sys that holds one setting.
func sysctls(t *testing.T, name, value string) string {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(value+"\n"), 0o644))
	return dir
}

// TestKernelTooOld checks that an old kernel creates nothing, and that the error names the required
// version.
func TestKernelTooOld(t *testing.T) {
	t.Setenv(oldVariable, "1")
	r := newRig(t, nil)
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
	require.ErrorContains(t, r.publishMount(p, "data"), "volumes need Linux 5.10 or newer")
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "KernelTooOld") })
	require.Empty(t, names(t, r.cfg.Root))
}
