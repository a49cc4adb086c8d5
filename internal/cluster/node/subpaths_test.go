package node_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/longtest"
)

// bindSubPath does what the kubelet does for a container with the subPath "part".
func (r *rig) bindSubPath(p *corev1.Pod, target string) (bind string) {
	r.t.Helper()
	bind = filepath.Join(r.dir, "kubelet/pods", string(p.UID), "volume-subpaths/data/app/0")
	require.NoError(r.t, os.MkdirAll(bind, 0o750))
	require.NoError(r.t, os.MkdirAll(filepath.Join(target, "part"), 0o777))
	require.NoError(r.t, unix.Mount(filepath.Join(target, "part"), bind, "", unix.MS_BIND, ""))
	return bind
}

func isMounted(t *testing.T, path string) bool {
	found, err := host.MountsBelow(path)
	require.NoError(t, err)
	return len(found) > 0
}

// TestStaleSubPathsAreRemoved: a subPath mount stays while the volume's connection does, and is
// removed when the volume is remounted.
func TestStaleSubPathsAreRemoved(t *testing.T) {
	longtest.Skip(t)
	for _, mode := range []string{"filesystem", "block"} {
		t.Run(mode, func(t *testing.T) {
			r := newRig(t, nil)
			p := r.api.pod("default", "db-0", "n1", []string{"data"}, nil)
			if mode == "block" {
				p = r.blockPod("node")
			}
			target := r.target(p, "data")
			r.publishAll(p)
			s := r.sidecar(p)
			if r.serves(p, 1); mode == "block" {
				r.diskAt(target)
			}
			bind := r.bindSubPath(p, target)
			r.program(filepath.Join(bind, "file")).finish()

			r.plugin.kill()
			r.start()
			r.serves(p, 1)
			s.kill()
			s = r.sidecar(p)
			r.serves(p, 2)
			require.True(t, isMounted(t, bind))

			r.plugin.kill()
			s.kill()
			r.start()
			r.sidecar(p)
			if r.serves(p, 3); mode == "block" {
				r.diskAt(target)
			}
			require.False(t, isMounted(t, bind))
			require.FileExists(t, filepath.Join(r.bindSubPath(p, target), "file"))
		})
	}
}

func TestStaleSubPathsAreRemovedInPrivilegedMode(t *testing.T) {
	r := newHoldRig(t)
	p := r.privileged("db-0")
	c := r.container(p)
	r.serves(p, 1)
	bind := r.bindSubPath(p, c.mount())
	c.killed()
	r.container(p)
	r.serves(p, 2)
	require.False(t, isMounted(t, bind))
}
