//go:build kube

package kube

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDirectIOClass checks that the class's setting reaches the mount of a claim, and that it
// survives a sidecar restart. Only with directIO: concurrent is a direct write never short.
func TestDirectIOClass(t *testing.T) {
	parallel(t)
	const overflow = `rm -f /data/big; dd if=/dev/zero of=/data/big bs=1M count=1 oflag=direct || true
wc -c </data/big`
	s := newSpace(t)
	s.class(s.name, "{replicas: 3, directIO: concurrent}")
	class := s.storageClass("concurrent", "parameters: {class: "+s.name+"}")
	s.apply(claimedStatefulSet("db", class, "16Mi", shell("app", "data", "exec tools wait")))
	s.ready("db-0")
	s.inPod("db-0", "dd if=/dev/urandom of=/data/file bs=512k count=31 iflag=fullblock oflag=direct conv=fsync")
	const checksum = "dd if=/data/file bs=4M iflag=direct 2>/dev/null | sha256sum"
	want := s.inPod("db-0", "sha256sum </data/file")
	require.Equal(t, "0\n", s.inPod("db-0", overflow))

	s.restartSidecar("db-0")
	require.Equal(t, want, s.inPod("db-0", checksum))
	require.Equal(t, "0\n", s.inPod("db-0", overflow))
}
