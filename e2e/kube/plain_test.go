//go:build kube

package kube

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlainPods checks that, in a namespace with injection enabled, the webhook changes neither a
// pod without Remora annotations nor a pod that opts out.
func TestPlainPods(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: plain}, spec: {` + podSecurity + `, containers: [` + idleContainer() + `],
		volumes: [{name: data, emptyDir: {}}]}}`)
	s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: says-no, labels: {remora.dev/inject: "false"}, annotations: {remora.dev/volumes: data}},
		spec: {` + podSecurity + `, containers: [` + writerContainer("data") + `], volumes: [{name: data, emptyDir: {}}]}}`)
	for _, name := range []string{"plain", "says-no"} {
		p := s.ready(name)
		require.Empty(t, p.Spec.InitContainers)
		require.NotNil(t, p.Spec.Volumes[0].EmptyDir)
	}
	p := s.ready("says-no")
	s.kill(p, "writer")
	s.until("the writer's restart", func() bool { return restarts(s.pod("says-no"), "writer") == 1 })
}
