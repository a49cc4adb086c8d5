package claims

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// replaceAfter limits how often a pod is replaced if its successors get no sidecar either.
const replaceAfter = 5 * time.Minute

// MayLackSidecar reports whether a pod without a sidecar belongs in rules.State.Uninjected: it is
// waiting for claims, has not opted out, and has a controller that would replace it.
func MayLackSidecar(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodPending && pod.DeletionTimestamp == nil && metav1.GetControllerOf(pod) != nil &&
		pod.Labels[spec.KeyInject] != "false" && pod.Annotations[spec.KeyInject] != "false" && len(pvc.Uses(pod)) > 0
}

// replaceUninjected deletes the pods that can never mount their claims, usually because they were
// created before their namespace opted in.
func (p *pass) replaceUninjected() {
	for _, pod := range p.Uninjected {
		for _, use := range pvc.Uses(pod) {
			o := p.Bound[pod.Namespace+"/"+use.Claim]
			if o != nil && p.optedIn(pod.Namespace) &&
				(pod.CreationTimestamp.Before(&o.CreationTimestamp) || p.Now.Sub(pod.CreationTimestamp.Time) >= replaceAfter) {
				p.do(rules.Delete, pod, "PodReplaced", "deleted the pod because it has no sidecar to serve claim %s; "+
					"its replacement gets one", use.Claim)
				break
			}
		}
	}
}
