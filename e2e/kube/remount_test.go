//go:build kube

package kube

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestDeadMount ends the FUSE connections of a pod with a controller, and of one without. Their containers
// do not exit.
func TestDeadMount(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.apply(statefulSet("db", 1, idleContainer()))
	s.apply(barePod("bare", annotated("data"), "", idleContainer()))
	managed, bare := s.ready("db-0"), s.ready("bare")
	for _, p := range []*corev1.Pod{managed, bare} {
		s.inPod(p.Name, "echo kept >/data/file; sync /data/file")
		// The working directory keeps the mount busy, so that only its connection ends.
		s.nodeShell(p.Spec.NodeName, fmt.Sprintf("cd /var/lib/kubelet/pods/%s/volumes/*csi/data/mount && ! umount -f $PWD", p.UID))
	}
	s.podAfter(managed)
	require.Equal(t, "kept\n", s.inPod("db-0", "cat /data/file"))

	s.awaitDoctor("pod " + s.name + "/bare: it has lost a raw device or a mount")
	s.until("the pod to be unready", func() bool { return !condition(s.pod("bare"), corev1.PodReady) })
	s.killContainer(bare, bare.Spec.Containers[0].Name)
	require.Equal(t, bare.UID, s.ready("bare").UID)
	require.Equal(t, "kept\n", s.inPod("bare", "cat /data/file"))
}
