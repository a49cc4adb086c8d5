package rules

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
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
