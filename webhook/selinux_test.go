package webhook

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestSELinuxLevelsHaveTwoCategories(t *testing.T) {
	seen := map[string]bool{}
	for i := range 5000 {
		var low, high int
		level := SELinuxLevelOf(fmt.Sprint("team-", i))
		_, err := fmt.Sscanf(level, "s0:c%d,c%d", &low, &high)
		require.NoError(t, err)
		require.True(t, low < high && high < selinuxCategories, level)
		seen[level] = true
	}
	require.Greater(t, len(seen), 4900)
}

func TestOnlyPodsWithClaimsAndNoLevelGetOne(t *testing.T) {
	claims := spec.Spec{}.WithProvisioned([]spec.Provisioned{{Class: spec.ReplicatedClass, Replicas: 3}}, spec.BuiltIn())
	patched := func(s spec.Spec, level string, own *corev1.PodSecurityContext) *corev1.PodSecurityContext {
		pod := corev1.PodTemplateSpec{Spec: corev1.PodSpec{SecurityContext: own}}
		return Patch(pod, s, Node, Config{SELinuxLevel: level}, Live{}).Spec.SecurityContext
	}
	with := func(o corev1.SELinuxOptions) *corev1.PodSecurityContext {
		return &corev1.PodSecurityContext{SELinuxOptions: &o}
	}
	require.Equal(t, with(corev1.SELinuxOptions{Level: "s0:c1,c2"}), patched(claims, "s0:c1,c2", nil))
	require.Equal(t, with(corev1.SELinuxOptions{Type: "t", Level: "s0:c1,c2"}), patched(claims, "s0:c1,c2", with(corev1.SELinuxOptions{Type: "t"})))
	require.Equal(t, with(corev1.SELinuxOptions{Level: "s0:c7"}), patched(claims, "s0:c1,c2", with(corev1.SELinuxOptions{Level: "s0:c7"})))
	require.Nil(t, patched(claims, "", nil))
	require.Nil(t, patched(spec.Spec{}, "s0:c1,c2", nil))
}
