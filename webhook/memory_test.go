package webhook

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestATooSmallMemoryLimitIsRejected(t *testing.T) {
	const class = "\n---\n{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: default}, spec: {replicas: 1, %s}}"
	limited := fmt.Sprintf(class, "sidecar: {resources: {limits: {memory: 256Mi}}}")
	require.NoError(t, injectText(podWith(16, 16, "v")+limited))
	require.ErrorContains(t, injectText(podWith(17, 17, "v")+limited), `spec.sidecar.resources.limits.memory: "256Mi": `+
		"is too small for a sidecar with 17 volumes; allowed: at least 268Mi; fix: raise the limit in the class")
	require.ErrorContains(t, injectText(podWith(2, 2, "v")+fmt.Sprintf(class, "ship: 5s, sidecar: {resources: {limits: {memory: 256Mi}}}")),
		"2 volumes (2 with log shipping); allowed: at least 344Mi")
	require.ErrorContains(t, injectText(strings.Replace(podWith(1, 1, "v"), "spec: {", "spec: {resources: {limits: {memory: 64Mi}}, ", 1)),
		`spec.resources.limits.memory: "64Mi": is too small for a sidecar with 1 volume; allowed: at least 76Mi`)
}

func TestAGuaranteedPodGetsMemoryForItsClaims(t *testing.T) {
	pod := &corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
		Limits: corev1.ResourceList{"cpu": resource.MustParse("1"), "memory": resource.MustParse("1Gi")}}}}}
	classes := spec.Classes{"plain": {}, "shipped": {Ship: time.Second}}
	for want, names := range map[string]string{"256Mi": "plain unknown", "384Mi": "plain shipped", "304Mi": strings.Repeat("plain ", 20)} {
		var claims []spec.Provisioned
		for name := range strings.FieldsSeq(names) {
			claims = append(claims, spec.Provisioned{Class: name})
		}
		limits := resources(spec.Spec{}.WithProvisioned(claims, classes), pod).Limits
		require.Equal(t, want, limits.Memory().String())
	}
}

func TestATooSmallDefaultLimitIsRejected(t *testing.T) {
	s := spec.Spec{}.WithProvisioned([]spec.Provisioned{{Volume: "data", Class: "plain"}}, spec.Classes{"plain": {}})
	for limit, rejected := range map[string]bool{"75Mi": true, "76Mi": false} {
		pod := corev1.PodTemplateSpec{Spec: corev1.PodSpec{InitContainers: []corev1.Container{{Name: ContainerName,
			Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{"memory": resource.MustParse(limit)}}}}}}
		problems := fmt.Sprint(Verify(pod, s, Node, Config{}))
		require.Equal(t, rejected, strings.Contains(problems, "LimitRange"), problems)
	}
}
