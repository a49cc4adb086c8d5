package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// While the level is being changed, one webhook pod may inject a sidecar that another one verifies.
func TestSidecarsGetTheLogLevel(t *testing.T) {
	claims := spec.Spec{}.WithProvisioned([]spec.Provisioned{{Class: spec.ReplicatedClass, Replicas: 3}}, spec.BuiltIn())
	pod := Patch(corev1.PodTemplateSpec{}, claims, Node, Config{LogLevel: "debug"}, Live{})
	require.Contains(t, pod.Spec.InitContainers[0].Env, corev1.EnvVar{Name: spec.LogLevelVariable, Value: "debug"})
	require.Empty(t, Verify(pod, claims, Node, Config{LogLevel: "warn"}))
}
