//go:build kube

package kube

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestThrottledSidecar runs a busy pod whose sidecar has too little CPU time.
func TestThrottledSidecar(t *testing.T) {
	s := newSpace(t)
	s.class(s.name, "{replicas: 3, peerReads: whenBusy, sidecar: {resources: {requests: {cpu: 50m}, limits: {cpu: 100m}}}}")
	const load = "while :; do dd if=/dev/zero of=/data/file bs=4k count=2000 oflag=direct 2>/dev/null; done & exec tools wait"
	s.applyBacked(statefulSet("db", 1, shell("app", "data", load)), s.name, "")
	s.ready("db-0")
	s.until("doctor to report the limit", func() bool {
		out, _ := s.remora("doctor")
		return strings.Contains(out, s.name+"/db-0: was throttled by its CPU limit of 100m")
	})
	require.Contains(t, s.mustRemora("top", "--once"), "the sidecar was throttled by its CPU limit")
}
