package webhook

import (
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// MayRunOn reports whether a node accepts a new pod like the given one, as far as the node's labels and
// taints decide that. It ignores the affinity that the injector has added. node is nil if it was deleted.
func MayRunOn(pod *corev1.Pod, node *corev1.Node) bool {
	if node == nil {
		return false
	}
	own, injected := corev1.PodSpec{NodeSelector: pod.Spec.NodeSelector, Affinity: pod.Spec.Affinity.DeepCopy()}, readStatus(pod.Annotations)
	unprefer(&own, injected.Preference)
	unpin(&own, injected.Nodes)
	taints := append([]corev1.Taint(nil), node.Spec.Taints...)
	if node.Spec.Unschedulable { // the taint follows later
		taints = append(taints, corev1.Taint{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule})
	}
	_, repelled := scheduling.FindMatchingUntoleratedTaint(logr.Discard(), taints, pod.Spec.Tolerations,
		func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }, true)
	selected, err := nodeaffinity.NewRequiredNodeAffinity(own.NodeSelector, own.Affinity).Match(node)
	return !repelled && selected && err == nil
}
