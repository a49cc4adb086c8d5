package webhook

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestPreferenceIsAddedAndRemoved(t *testing.T) {
	zone := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "zone", Operator: "Exists"}}}
	for _, authors := range []*corev1.Affinity{nil, {NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{zone, zone}}}}} {
		const istio = "traffic.sidecar.istio.io/excludeOutboundPorts"
		pod := corev1.PodTemplateSpec{Spec: corev1.PodSpec{Affinity: authors},
			Annotations: map[string]string{istio: "5432"}}
		s := spec.Spec{Volumes: []spec.Volume{{Name: "data", Replicas: 3}}}
		live := Live{Preferred: []string{"n2", "n3"}, Avoided: []string{"n1"}}
		injected := Patch(pod, s, Node, Config{}, live)
		require.Equal(t, "5432,9442", injected.Annotations[istio])
		require.Equal(t, []string{"n1"}, AvoidedBy(injected.Annotations))
		nodes := injected.Spec.Affinity.NodeAffinity
		require.Len(t, nodes.PreferredDuringSchedulingIgnoredDuringExecution, 2)
		for _, term := range nodes.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
			require.Equal(t, []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: "NotIn", Values: []string{"n1"}}}, term.MatchFields)
		}
		require.Equal(t, injected, Patch(injected, s, Node, Config{}, live))
		undone := Patch(injected, spec.Spec{}, Node, Config{}, Live{})
		require.Equal(t, authors, undone.Spec.Affinity)
		require.Equal(t, pod.Annotations, undone.Annotations)
	}
}

func TestHostSettingsAllowReplicas(t *testing.T) {
	for _, setting := range []string{"hostNetwork: true", "hostUsers: false"} {
		inject := func(more string) (Result, error) {
			return Inject([]File{{"p.yaml", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod,
  metadata: {name: p, annotations: {remora.dev/volumes: d, d.remora.dev/size: 1Gi, %s}},
  spec: {%s, containers: [{name: a, volumeMounts: [{name: d, mountPath: /d}]}]}}`, more, setting)}}, Options{Mode: Node})
		}
		out, err := inject("")
		require.NoError(t, err)
		require.Equal(t, 3, out.Workloads[0].Spec.Volumes[0].Replicas)
		_, err = inject("d.remora.dev/class: replicated")
		require.NoError(t, err)
	}
}

func TestClusterPolicyOfAClass(t *testing.T) {
	parse := func(fields string) []spec.Problem {
		_, problems := ParseClass([]byte(`{"metadata": {"name": "c"}, "spec": {` + fields + `}}`))
		return problems
	}
	require.Empty(t, parse(`"reclaim": "Delete", "keepFor": "1h30m", "failover": "never", "nodeSelector": {"a.io/b": "c"}`))
	for fields, want := range map[string]string{`"reclaim": "delete"`: `use "Delete"`, `"keepFor": "7d"`: "168h",
		`"failover": "off"`: "auto, never", `"nodeSelector": {"a.io/b": "c d"}`: "is not a valid label"} {
		require.Contains(t, fmt.Sprint(parse(fields)), want)
	}
}
