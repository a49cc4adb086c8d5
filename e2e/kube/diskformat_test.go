//go:build kube

package kube

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDiskFormat lets a volume outgrow format 1 while it is in use.
func TestDiskFormat(t *testing.T) {
	if !here.own {
		t.Skip("reads the nodes' disks, which needs the cluster of `make cluster`")
	}
	s := newSpace(t)
	class := s.storageClass("large", "volumeBindingMode: WaitForFirstConsumer")
	s.apply(claim("large", class, "2Gi"))
	s.mount("large")
	sum := s.writeRandom("large", "/data/file", 1100)
	s.inSync(s.bound("large"), 3)
	s.until("format 2 on all nodes", func() bool { return len(s.sealFiles()) == 3 })
	require.Equal(t, sum, s.readDirect("large", "/data/file"))
	require.Zero(t, restarts(s.pod("large"), "remora"))
	s.requireSameReplicas(s.bound("large"))
}

// sealFiles returns the seal files of the namespace's replicas.
func (s *space) sealFiles() []string {
	files, err := filepath.Glob(s.dataPath("*", s.name, "disk-*", "replicas", "*", "seals"))
	require.NoError(s.t, err)
	return files
}
