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
		pod, first := written.DeepCopy(), Preference{Shared: []string{"uploads"}}
		second := Preference{Shared: first.Shared, Cohorts: map[string]string{"uploads": CohortAwayFrom("n1")}}
		colocate(pod, first, Preference{})
		colocate(pod, second, first)
		require.Equal(t, CohortAwayFrom("n1"), CohortOf(&corev1.Pod{ObjectMeta: pod.ObjectMeta}, "uploads"))
		if terms := pod.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution; affinity == nil {
			require.Len(t, terms, 1)
			require.Subset(t, pod.Labels, terms[0].LabelSelector.MatchLabels, "the first pod must match itself")
		} else {
			require.Equal(t, affinity, pod.Spec.Affinity, "no pod would match both terms")
		}
		colocate(pod, Preference{}, second)
		require.Equal(t, written, pod)
	}
}
