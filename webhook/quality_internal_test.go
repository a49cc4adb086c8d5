package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestTheSidecarOfAGuaranteedPodGrowsWithIt(t *testing.T) {
	for cpus, want := range map[string]string{"100m": "500m", "3": "1500m", "4": "1990m", "64": "3990m"} {
		limits := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpus), corev1.ResourceMemory: resource.MustParse("1Gi")}
		half := corev1.Container{Resources: corev1.ResourceRequirements{Limits: limits}}
		got := resources(spec.Spec{}, &corev1.PodSpec{Containers: []corev1.Container{half, half}})
		require.Equal(t, want, got.Limits.Cpu().String())
		require.Equal(t, want, got.Requests.Cpu().String())
	}
}
