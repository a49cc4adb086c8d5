package webhook

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// annotationPair is an annotation that asks an autoscaler not to remove the pod's node. Autoscalers
// do not remove a node on which a pod has an emptyDir, because the data would be lost. Injection
// replaces the emptyDir with a volume whose data matters even more, so it restores that protection
// for a single replica, with one annotation per autoscaler.
type annotationPair struct{ key, value string }

func keepNodeAnnotations() []annotationPair {
	return []annotationPair{{"cluster-autoscaler.kubernetes.io/safe-to-evict", "false"}, {"karpenter.sh/do-not-disrupt", "true"}}
}

// singleReplicaVolumes returns the names of the volumes that would be lost with the pod's node.
func singleReplicaVolumes(s spec.Spec, m Mode) (names []string) {
	for _, v := range s.Volumes {
		if v.Replicas <= 1 && m != Dev {
			names = append(names, v.Name)
		}
	}
	return names
}

// blockNodeScaleDown adds the autoscaler annotations that the pod's author has not set, and removes
// previously injected ones that are no longer needed. It returns the keys of the annotations that
// the injector now owns.
func blockNodeScaleDown(t *corev1.PodTemplateSpec, s spec.Spec, m Mode, old status) (added []string) {
	// A replicated volume relies on the guards, even while it has only one replica. Karpenter never
	// evicts a pod with its annotation, so the pod's node could not be replaced.
	needed := len(singleReplicaVolumes(s, m)) > 0 ||
		m != Dev && slices.ContainsFunc(s.Provisioned, func(p spec.Provisioned) bool { return p.Class != "" && p.Replicas <= 1 })
	for _, w := range keepNodeAnnotations() {
		value, there := t.Annotations[w.key]
		if there && (value != w.value || !slices.Contains(old.Annotations, w.key)) {
			continue // set by the pod's author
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

// Warnings returns the issues that should be reported to a pod's author but do not cause a
// rejection.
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

// singleReplicaWarnings warns that the injected autoscaler annotations do not protect a
// single-replica volume from node replacement. An author who set both annotations is assumed to
// know this and gets no warning.
func singleReplicaWarnings(t corev1.PodTemplateSpec, s spec.Spec, m Mode) []string {
	added := readStatus(t.Annotations).Annotations
	if len(singleReplicaVolumes(s, m)) == 0 || !slices.ContainsFunc(keepNodeAnnotations(), func(w annotationPair) bool { return slices.Contains(added, w.key) }) {
		return nil
	}
	return []string{"the only replica of " + strings.Join(singleReplicaVolumes(s, m), ", ") + " is on the pod's node: " +
		"autoscalers are asked to keep that node, but an upgrade that replaces nodes deletes the data " +
		"(docs/reference/components.md#webhook)"}
}

// Warnings returns the warnings for the author of the workload.
func (w Workload) Warnings(m Mode) []string {
	all := evictionWarnings(w.Template, w.Spec, m)
	if len(all) == 0 {
		all = singleReplicaWarnings(w.Template, w.Spec, m)
	}
	return append(all, fromWarnings(w.Spec)...)
}
