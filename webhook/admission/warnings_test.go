package admission

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/webhook"
)

// typed returns an object as JSON with apiVersion and kind set, as the API server sends it.
func typed(t *testing.T, apiVersion, kind string, object any) []byte {
	text, err := json.Marshal(object)
	require.NoError(t, err)
	var all map[string]any
	require.NoError(t, json.Unmarshal(text, &all))
	all["apiVersion"], all["kind"] = apiVersion, kind
	text, err = json.Marshal(all)
	require.NoError(t, err)
	return text
}

// TestPlatformUser checks that on OpenShift the platform chooses the sidecar's user. A user ID
// assigned between two injections is kept, but the fixed ID from an injection for another cluster
// is removed.
func TestPlatformUser(t *testing.T) {
	for _, c := range []struct {
		served map[string]bool
		user   string
		want   bool
	}{
		{nil, "", false}, {nil, UserPlatform, true}, {openShift, UserAuto, true}, {openShift, UserFixed, false},
	} {
		have, err := platformUser(t.Context(), served(c.served), c.user)
		require.NoError(t, err)
		require.Equal(t, c.want, have, c.user)
	}
	user := func(p *corev1.Pod) **int64 { return &p.Spec.InitContainers[0].SecurityContext.RunAsUser }
	elsewhere, here := newGoldenServer(t, webhook.Node, nil), newGoldenServer(t, webhook.Node, nil, func(c *webhook.Config) { c.PlatformUser = true })
	pod := elsewhere.mutated(t, annotated("default", "p", nil))
	require.EqualValues(t, 65534, **user(pod))
	pod = here.mutated(t, pod)
	require.Nil(t, *user(pod))
	*user(pod) = new(int64(1000620000))
	require.EqualValues(t, 1000620000, **user(here.mutated(t, pod)))
	require.True(t, here.ask(t, PathValidatePods, "Pod", typed(t, "v1", "Pod", pod)).Allowed)
	require.False(t, elsewhere.ask(t, PathValidatePods, "Pod", typed(t, "v1", "Pod", pod)).Allowed)
}

var openShift = map[string]bool{"/apis/security.openshift.io": true}

// served is a fake spec.Reader that lists the API server paths that exist.
type served map[string]bool

func (s served) Read(_ context.Context, path string, _ any) (bool, error) { return s[path], nil }

// TestWarnings checks the warnings for a pod or workload that lets an autoscaler delete its only
// replica, and for a pod whose generated name prevents it from finding its volumes again.
func TestWarnings(t *testing.T) {
	h := newGoldenServer(t, webhook.Node, []map[string]any{{"apiVersion": "remora.dev/v1alpha1", "kind": "VolumeClass",
		"metadata": map[string]any{"name": "single"}, "spec": map[string]any{"replicas": int64(1)}}})
	pod := annotated("default", "p", nil)
	pod.Annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] = "true"
	pod.Annotations["karpenter.sh/do-not-disrupt"] = "true"
	pod.Annotations["data.remora.dev/class"] = "single"
	const want = `cluster-autoscaler.kubernetes.io/safe-to-evict: "true": lets an autoscaler delete the pod's node, which holds the only replica of data; fix: remove the annotation so that Remora sets it to "false"`
	set := &appsv1.StatefulSet{Name: "db", Spec: appsv1.StatefulSetSpec{Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: pod.Annotations}, Spec: pod.Spec}}}
	require.Equal(t, []string{want}, h.ask(t, PathValidateWorkloads, "StatefulSet", typed(t, "apps/v1", "StatefulSet", set)).Warnings)
	require.Equal(t, []string{want}, h.injected(t, pod).Warnings)

	ofSet := func() []string {
		return h.ask(t, PathValidateWorkloads, "StatefulSet", typed(t, "apps/v1", "StatefulSet", set)).Warnings
	}
	pod.Annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] = "false"
	require.Empty(t, ofSet(), "no warning if the author set both annotations")
	delete(pod.Annotations, "cluster-autoscaler.kubernetes.io/safe-to-evict")
	require.Len(t, ofSet(), 1)
	require.Contains(t, ofSet()[0], "the only replica of data is on the pod's node")
	require.Empty(t, h.injected(t, pod).Warnings)
	pod.GenerateName, pod.Name = "p-", "p-x7k2p"
	require.Len(t, h.injected(t, pod).Warnings, 1)
	require.Contains(t, h.injected(t, pod).Warnings[0], `metadata.generateName: "p-": gives each pod a new name`)
}
