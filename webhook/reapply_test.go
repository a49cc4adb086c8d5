package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// In privileged mode, the injection replaces the subPath of a mount with a subPathExpr.
func TestKeepInjectionOfMounts(t *testing.T) {
	authored := corev1.PodTemplateSpec{Annotations: map[string]string{spec.KeyVolumes: "data", "data.remora.dev/size": "1Gi"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app",
			VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data", SubPath: "a"}}}}}}
	s, problems := spec.Parse(authored.Annotations, ClassesIn(Privileged, nil), UnnamedClass(Privileged, &authored.Spec, false))
	require.Empty(t, problems)
	old := Patch(authored, s, Privileged, Config{}, Live{})
	require.Empty(t, old.Spec.Containers[0].VolumeMounts[0].SubPath)

	updated := *old.Spec.DeepCopy()
	updated.Containers[0].VolumeMounts[0].SubPath = "a"
	require.Equal(t, old.Spec, KeepInjection(old, updated))
	updated.Containers[0].VolumeMounts[0].SubPath = "b"
	require.Equal(t, updated, KeepInjection(old, updated))
}
