//go:build kube

package kube

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDoctor checks that `remora doctor` reports no problem on a healthy installation. When a pod
// requests a volume in a namespace without the injection label, doctor must report the namespace
// and print the command that fixes it.
func TestDoctor(t *testing.T) {
	s := newSpace(t)
	doctor := func() (string, error) { return s.remora("doctor") }
	out, err := doctor()
	require.NoError(t, err, out)
	require.Contains(t, out, "would get its volume")
	require.NotContains(t, out, "stops")

	s.kubectl("label", "namespace", s.name, "remora.dev/injection-")
	s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: late}, spec: {` + podSecurity +
		`, volumes: [{name: data, emptyDir: {}}], containers: [{name: app, image: ` + toolsImage + `, command: [sleep, "1000"], ` + restricted + `, volumeMounts: [{name: data, mountPath: /data}]}]}}`)
	// Admission rejects such a pod, but it can be older than the policy.
	s.kubectl("annotate", "pod", "late", "remora.dev/volumes=data", "data.remora.dev/size=1Gi")
	out, err = doctor()
	require.Error(t, err)
	require.Contains(t, out, "stops  namespace "+s.name)
	require.Contains(t, out, "kubectl label namespace "+s.name+" remora.dev/injection=enabled")
	s.kubectl("delete", "pod", "late", "--grace-period=0", "--force")
}
