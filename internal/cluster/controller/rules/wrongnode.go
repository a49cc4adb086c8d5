package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
)

// The webhook pins a pod to the node that its volumes require. A pod that was admitted before they
// required one, or before its Volumes were recovered, can be scheduled to a node where it never starts.

const reasonReunited = "PodRescheduled"

// reunite deletes a pod that waits on the wrong node, because the webhook sends its successor to the right
// one. It reports whether it did. A workload gets that once per FailoverEvery, since its successor may be
// unable to follow.
func (p *podRules) reunite(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) bool {
	if pod.Status.Phase != corev1.PodPending || !isRecreated(pod) || runsToCompletion(pod) ||
		!p.deleted[string(metav1.GetControllerOf(pod).UID)].IsZero() {
		return false
	}
	why := cmp.Or(p.claimElsewhere(pod, claimed), p.replicaElsewhere(pod, claimed))
	if why == "" || !p.lasted(joinTimeout, fact{what: "apart", of: string(pod.UID)}) {
		return false
	}
	p.do(Delete, pod, normal(reasonReunited, "deleted the pod because %s, where its replacement will run", why))
	return true
}

// claimElsewhere describes a claim that other pods use on a node to which the pod can follow, or returns "".
func (p *podRules) claimElsewhere(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) string {
	if len(webhook.VolumesOf(pod.Annotations)) > 0 {
		return ""
	}
	for _, o := range claimed {
		if owner, node := p.Owner(o), o.PodNode(); owner != nil && Ready(owner) && p.canFollow(pod, o, node) {
			return fmt.Sprintf("claim %s is in use on node %s", o.Spec.Claim, node)
		}
	}
	return ""
}

// replicaElsewhere describes a volume whose only replica is on a node to which the pod can follow. It
// returns "" if there is none, or if another volume of the pod requires another node.
func (p *podRules) replicaElsewhere(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) string {
	pinned := slices.DeleteFunc(append(p.slotOf(pod), claimed...), func(o *v1alpha1.VolumeObject) bool {
		return volume.Pins(o) == "" || o.Status.Remote && p.Owner(o) == pod
	})
	if len(pinned) == 0 {
		return ""
	}
	node := volume.Pins(pinned[0])
	if slices.ContainsFunc(pinned, func(o *v1alpha1.VolumeObject) bool {
		return volume.Pins(o) != node || !p.canFollow(pod, o, node)
	}) {
		return ""
	}
	return fmt.Sprintf("the only replica of Volume %s is on node %s", pinned[0].Name, node)
}

// canFollow reports whether the pod is not on a volume's node, and its successor could run there.
func (p *podRules) canFollow(pod *corev1.Pod, o *v1alpha1.VolumeObject, node string) bool {
	return node != pod.Spec.NodeName && !slices.Contains(o.Status.Avoid, node) && webhook.MayRunOn(pod, p.Nodes[node].Object)
}

// slotOf returns the existing Volumes for the annotations of a pod with a stable name or of a Deployment.
// The latter gets the slot that it has acquired, or else the first free one.
func (p *podRules) slotOf(pod *corev1.Pod) (free []*v1alpha1.VolumeObject) {
	find := func(slot string) (found []*v1alpha1.VolumeObject) {
		for _, name := range webhook.VolumesOf(pod.Annotations) {
			if o := p.index().volumesByName()[pod.Namespace+"/"+name+"-"+slot]; o != nil {
				found = append(found, o)
			}
		}
		return found
	}
	deployment, ok := strings.CutSuffix(metav1.GetControllerOf(pod).Name, "-"+pod.Labels["pod-template-hash"])
	if !ok {
		return find(pod.Name)
	}
	for n := 0; ; n++ { // slots are created in order
		switch slot := find(fmt.Sprintf("%s-%d", deployment, n)); {
		case len(slot) == 0:
			return free
		case p.Owner(slot[0]) == pod:
			return slot
		case p.Owner(slot[0]) == nil && free == nil:
			free = slot
		}
	}
}
