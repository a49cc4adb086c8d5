package claims

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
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

// explainColocation names the claim that restricts an unschedulable pod. The scheduler only reports an
// affinity that the pod's author did not write.
func (p *pass) explainColocation() {
	unschedulable := func(c corev1.PodCondition) bool { return c.Reason == corev1.PodReasonUnschedulable }
	for _, pod := range p.Pods {
		if pod.Spec.NodeName != "" || !slices.ContainsFunc(pod.Status.Conditions, unschedulable) {
			continue
		}
		for _, use := range pvc.Uses(pod) {
			key := pod.Namespace + "/" + use.Claim
			if o := p.Bound[key]; o != nil && !o.Shared() && pvc.Shared(&p.claims[key].Spec) && p.InUse(o) && !volume.FailingOver(o) {
				p.warn(pod, "VolumeBusy", "claim %s is in use on node %s, and all pods of a ReadWriteMany claim must run on "+
					"one node; fix: let this pod run there, or stop the others", use.Claim, o.PodNode())
			}
		}
	}
}
