package webhook

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// An autoscaler leaves a node alone on which a pod has an emptyDir, because its content would go with the node. The injection takes the emptyDir
// away, and the content is dearer than before: so the pod says the same by an annotation of each autoscaler.
type annotationPair struct{ key, value string }

func keepNodeAnnotations() []annotationPair {
	return []annotationPair{{"cluster-autoscaler.kubernetes.io/safe-to-evict", "false"}, {"karpenter.sh/do-not-disrupt", "true"}}
}

// onlyCopies are the volumes that go with the pod's node.
func singleReplicaVolumes(s spec.Spec, m Mode) (names []string) {
	for _, v := range s.Volumes {
		if v.Replicas <= 1 && m != Dev {
			names = append(names, v.Name)
		}
	}
	return names
}

// holdNode adds the words that the pod's author did not say otherwise, and takes those of an earlier injection away. It returns the keys of its own.
func blockNodeScaleDown(t *corev1.PodTemplateSpec, s spec.Spec, m Mode, old status) (added []string) {
	needed := len(s.Volumes) > 0 && m != Dev // whatever its class, a volume may have one copy: old, or on few nodes
	for _, w := range keepNodeAnnotations() {
		value, there := t.Annotations[w.key]
		if there && (value != w.value || !slices.Contains(old.Annotations, w.key)) {
			continue // the author's
		}
		if !needed {
			delete(t.Annotations, w.key)
			continue
		}
		if t.Annotations == nil {
			t.Annotations = map[string]string{}
		}
		t.Annotations[w.key] = w.value
		added = append(added, w.key)
	}
	return added
}

// Warnings are what the author of a pod should hear of and is not refused for.
func Warnings(t corev1.PodTemplateSpec, s spec.Spec, m Mode) []string {
	return append(evictionWarnings(t, s, m), fromWarnings(s)...)
}

func evictionWarnings(t corev1.PodTemplateSpec, s spec.Spec, m Mode) (all []string) {
	only := singleReplicaVolumes(s, m)
	if len(only) == 0 {
		return nil
	}
	for _, w := range keepNodeAnnotations() {
		if value, there := t.Annotations[w.key]; there && value != w.value {
			all = append(all, spec.Problem{Key: w.key, Value: value, HasValue: true,
				What: "lets an autoscaler delete the pod's node, which holds the only replica of " + strings.Join(only, ", "),
				Fix:  "remove the annotation so that Remora sets it to " + spec.Quote(w.value)}.String())
		}
	}
	return all
}

// oneCopyWarnings tell the author of an injected pod that the injection keeps autoscalers from its node, and
// what that does not prevent. An author who wrote both annotations knows it, and gets none.
func singleReplicaWarnings(t corev1.PodTemplateSpec, s spec.Spec, m Mode) []string {
	added := readStatus(t.Annotations).Annotations
	if len(singleReplicaVolumes(s, m)) == 0 || !slices.ContainsFunc(keepNodeAnnotations(), func(w annotationPair) bool { return slices.Contains(added, w.key) }) {
		return nil
	}
	return []string{"the only replica of " + strings.Join(singleReplicaVolumes(s, m), ", ") + " is on the pod's node: " +
		"autoscalers are asked to keep that node, but an upgrade that replaces nodes deletes the data " +
		"(docs/webhook.md)"}
}

// Warnings are those for the author of a workload.
func (w Workload) Warnings(m Mode) []string {
	all := evictionWarnings(w.Template, w.Spec, m)
	if len(all) == 0 {
		all = singleReplicaWarnings(w.Template, w.Spec, m)
	}
	return append(all, fromWarnings(w.Spec)...)
}
