package node_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/webhook/spec"
)

func ownUsers(p *corev1.Pod) { p.Spec.HostUsers = new(false) }

// TestUserNamespace checks that a pod with hostUsers: false finds its disk directory at each
// subPath that the webhook injects, and that its sidecar can serve from them.
func TestUserNamespace(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.Sysctls = sysctls(t, "kernel/osrelease", "6.12.0") })
	volumes := []string{"data", "logs"}
	p := r.api.pod("default", "db-0", "n1", volumes, ownUsers)
	r.publishAll(p)
	require.NoError(t, r.publishMount(p, "logs"))
	r.sidecar(p, volumes...)
	r.program(filepath.Join(r.target(p, "data"), "lines")).finish()

	disks := r.target(p, "remora-disks")
	link, err := os.Readlink(filepath.Join(disks, "disk-0"))
	require.NoError(t, err, "a mount at this name would keep the node's owners")
	require.Equal(t, spec.DiskSubPath("data"), link)
	for _, v := range volumes {
		require.FileExists(t, filepath.Join(disks, spec.DiskSubPath(v), "superblock"))
	}
	r.unpublish(p, "data", "logs", "remora-disks")
	require.Empty(t, r.mounts())
	require.FileExists(t, filepath.Join(r.cfg.Root, "default/disk-0/superblock"))
}

// TestUserNamespaceOnOldKernel checks that an old kernel refuses pods with hostUsers: false without
// creating anything, and still serves other pods.
func TestUserNamespaceOnOldKernel(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.Sysctls = sysctls(t, "kernel/osrelease", "6.8.0-45-generic") })
	p := r.api.pod("default", "db-0", "n1", []string{"data"}, ownUsers)
	require.ErrorContains(t, r.publishMount(p, "data"), "hostUsers: false need Linux 6.12")
	r.eventually("the event is recorded", func() bool { return contains(r.api.reasons("db-0"), "KernelTooOld") })
	require.Empty(t, names(t, r.cfg.Root))
	r.publishAll(r.api.pod("default", "db-1", "n1", []string{"data"}, nil))
}
