package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestColocateKeepsTheAuthorsAffinity(t *testing.T) {
	for _, affinity := range []*corev1.Affinity{nil, {PodAffinity: &corev1.PodAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: "zone"}}}}} {
		written := &corev1.PodTemplateSpec{Spec: corev1.PodSpec{Affinity: affinity}}
		written.Labels = map[string]string{"app": "web"}
		pod, claims := written.DeepCopy(), []string{"uploads"}
		colocate(pod, claims, nil)
		colocate(pod, claims, claims)
		terms := pod.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
		require.Subset(t, pod.Labels, terms[len(terms)-1].LabelSelector.MatchLabels, "the first pod must match itself")
		colocate(pod, nil, claims)
		require.Equal(t, written, pod)
	}
}
