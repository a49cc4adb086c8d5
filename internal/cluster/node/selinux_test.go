package node_test

import (
	"io/fs"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/host"
)

// relabel labels everything below path, as a container runtime does under SELinux for volumes that
// support labels. A tmpfs and the node's disk support them, but FUSE does not. In a real runtime,
// any error other than ENOTSUP keeps the container from starting.
func relabel(path string) error {
	return filepath.WalkDir(path, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = unix.Lsetxattr(path, "security.selinux", []byte("system_u:object_r:container_file_t:s0:c1,c2\x00"), 0)
		}
		return err
	})
}

// TestSELinux checks that with SELinux enabled, the runtime can relabel the sidecar's mounts, and
// the sidecar gains no write access.
func TestSELinux(t *testing.T) {
	here, err := host.SELinux()
	require.NoError(t, err)
	for _, on := range []bool{here, true} {
		r := newRig(t, func(c *node.Config) { c.SELinux = on })
		p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
		r.publishAll(p)
		disks := r.target(p, "remora-disks")
		if !on {
			require.ErrorIs(t, relabel(disks), unix.EROFS, "nothing but the pod's disks can be changed")
			continue
		}
		require.NoError(t, relabel(disks))
		r.sidecar(p)
		r.serves(p, 1)
		require.NoError(t, relabel(disks), "also when the container is started again")
		for _, dir := range []string{disks, filepath.Join(disks, "run")} {
			var st unix.Stat_t
			require.NoError(t, unix.Stat(dir, &st))
			require.Zero(t, st.Uid)
			require.Zero(t, st.Mode&0o022, "%s: only root may change it", dir)
		}
	}
}

func TestAGuestWithAnotherSELinuxLevelIsWarned(t *testing.T) {
	r := newRig(t, func(c *node.Config) { c.SELinux = true })
	r.provision(nil)
	guest := func(name, level string) {
		p := r.claimPod(name, "n1")
		p.Spec.SecurityContext = &corev1.PodSecurityContext{SELinuxOptions: &corev1.SELinuxOptions{Level: level}}
		r.api.put(podPath("default", name), p)
		r.startClaimPod(p)
	}
	owner := r.claimPod("owner", "n1")
	r.startClaimPod(owner)
	guest("unlabeled", "")
	require.NoError(t, relabel(r.target(owner, "remora-disks")))
	guest("same", "s0:c2,c1")
	guest("other", "")
	r.eventually("the warning", func() bool { return slices.Contains(r.api.reasons("other"), "SELinuxLevelDiffers") })
	require.NotContains(t, r.api.reasons("same"), "SELinuxLevelDiffers")
	require.NotContains(t, r.api.reasons("unlabeled"), "SELinuxLevelDiffers", "the runtime had labeled nothing")
}
