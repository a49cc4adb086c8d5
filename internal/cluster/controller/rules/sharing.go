package rules

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
)

// The pods of a claim run on one node, so they can only leave it together.

// waitsForClaimOf returns a pod that cannot start while a pod on a lost node holds a claim, and the
// name of that claim. It returns nil if there is none.
func (p *podRules) waitsForClaimOf(holder *corev1.Pod) (waiter *corev1.Pod, claim string) {
	held, _ := p.ClaimsOf(holder)
	for _, pod := range p.Pods {
		if pod.Namespace != holder.Namespace || pod.Status.Phase != corev1.PodPending || pod.DeletionTimestamp != nil ||
			p.lost[pod.Spec.NodeName] {
			continue
		}
		wanted, _ := p.ClaimsOf(pod)
		for _, o := range wanted {
			if slices.Contains(held, o) && (p.Owner(o) == holder || IsGuest(o, holder)) {
				return pod, o.Spec.Claim
			}
		}
	}
	return nil, ""
}

const reasonReunited = "PodRescheduled"

// reunite deletes a pod that was scheduled before other pods took its claim to another node, because
// the webhook sends its successor there. It reports whether it did. A workload gets that once per
// FailoverEvery, since its successor may be unable to follow.
func (p *podRules) reunite(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) bool {
	if pod.Status.Phase != corev1.PodPending || !isRecreated(pod) || runsToCompletion(pod) ||
		!p.deleted[string(metav1.GetControllerOf(pod).UID)].IsZero() {
		return false
	}
	for _, o := range claimed {
		owner, node := p.Owner(o), o.PodNode()
		if owner == nil || !Ready(owner) || node == pod.Spec.NodeName || slices.Contains(o.Status.Avoid, node) ||
			len(webhook.VolumesOf(pod.Annotations)) > 0 || !webhook.MayRunOn(pod, p.Nodes[node].Object) {
			continue
		}
		if p.lasted(joinTimeout, fact{what: "apart", of: string(pod.UID)}) {
			p.do(Delete, pod, normal(reasonReunited, "deleted the pod because claim %s is in use on node %s, where its "+
				"replacement will run", o.Spec.Claim, node))
			return true
		}
	}
	return false
}
