package admission

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// podManifest returns a pod whose volume and node affinity the injection changes.
func podManifest(t *testing.T, ns, name string, change func(*corev1.Pod)) []byte {
	p := annotated(ns, name, nil)
	p.APIVersion, p.Kind = "v1", "Pod"
	p.Spec.Volumes = []corev1.Volume{{Name: "data", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
	p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "pool", Operator: corev1.NodeSelectorOpExists}}}}}}}
	change(p)
	data, err := json.Marshal(p)
	require.NoError(t, err)
	return data
}

func TestApplyPodAgain(t *testing.T) {
	k := realCluster(t)
	schema, err := strategicpatch.NewPatchMetaFromStruct(&corev1.Pod{})
	require.NoError(t, err)
	for name, patchFor := range map[string]func(first, next, stored []byte) client.Patch{
		"server-side": func(_, next, _ []byte) client.Patch { return client.RawPatch(types.ApplyPatchType, next) },
		"client-side": func(first, next, stored []byte) client.Patch {
			patch, err := strategicpatch.CreateThreeWayMergePatch(first, next, stored, schema, true)
			require.NoError(t, err)
			return client.RawPatch(types.StrategicMergePatchType, patch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ns := k.namespace(t)
			k.volume(t, ns, "data-p", "n1", nil)
			k.pinned(t, func() *corev1.Pod { return annotated(ns, "p", nil) }, "n1")
			first, pod := podManifest(t, ns, "p", func(*corev1.Pod) {}), &corev1.Pod{Namespace: ns, Name: "p"}
			owner := client.FieldOwner("test")
			require.NoError(t, k.client.Patch(t.Context(), pod, client.RawPatch(types.ApplyPatchType, first), owner))
			created := pod.Spec.DeepCopy()
			apply := func(change func(*corev1.Pod)) error {
				stored, err := json.Marshal(pod)
				require.NoError(t, err)
				return k.client.Patch(t.Context(), pod, patchFor(first, podManifest(t, ns, "p", change), stored), owner)
			}

			require.NoError(t, apply(func(*corev1.Pod) {}))
			require.Equal(t, *created, pod.Spec)
			require.NoError(t, apply(func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
			created.Containers[0].Image = "app:2"
			require.Equal(t, *created, pod.Spec)

			for what, change := range map[string]func(*corev1.Pod){
				"volume":   func(p *corev1.Pod) { p.Spec.Volumes[0].EmptyDir.SizeLimit = new(resource.MustParse("1Gi")) },
				"mount":    func(p *corev1.Pod) { p.Spec.Containers[0].VolumeMounts[0].SubPath = "other" },
				"affinity": func(p *corev1.Pod) { p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{}} },
			} {
				err := apply(change)
				require.True(t, apierrors.IsInvalid(err), "a changed %s must be rejected: %v", what, err)
			}
		})
	}
}
