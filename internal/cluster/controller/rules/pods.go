package rules

import (
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// blockedPodTimeout is how long a pod waits for a volume that its node cannot serve, before the pod
// is rescheduled.
const blockedPodTimeout = 2 * time.Minute

// continueTimeout is how long a pod whose disk has failed gets to continue on a remote mount.
const continueTimeout = 45 * time.Second

// podRules decides which pods are moved or restarted.
type podRules struct{ *pass }

func (p *podRules) reconcilePods() {
	// Delete webhook pods on suspect nodes. Otherwise the API server would call them to admit the
	// replacements for that node's pods.
	for _, pod := range p.OwnPods {
		if pod.Labels[labelName] == "remora-webhook" && p.suspect[pod.Spec.NodeName] && Ready(pod) {
			p.do(Delete, pod, normal("NodeSilent", "deleted the webhook pod because its node is not responding"))
		}
	}
	p.spreadControllers()
	// Group volumes by pod name, because a StatefulSet's replacement pod has the same name.
	volumes := make(map[string][]*v1alpha1.VolumeObject, len(p.Volumes))
	for _, o := range p.Volumes {
		owner := o.Namespace + "/" + o.Status.OwnerPod
		volumes[owner] = append(volumes[owner], o)
	}
	for i, pod := range p.Pods {
		if p.DeviceLost(pod) && metav1.GetControllerOfNoCopy(pod) != nil && !p.lost[pod.Spec.NodeName] {
			p.do(Delete, pod, warning("PodReplaced", "deleted the pod because it has lost a mount or a raw device; "+
				"its replacement finds all flushed data"))
			continue
		}
		claimed, _ := p.ClaimsOf(pod)
		serving := pod.Spec.NodeName != "" && Ready(pod) && !p.lost[pod.Spec.NodeName]
		if serving && pod.Annotations[annotationDoNotDisrupt]+pod.Annotations[annotationSafeToEvict] != "" && p.inRotation(i) {
			annotated := slices.DeleteFunc(slices.Clone(volumes[nameOf(pod)]), func(o *v1alpha1.VolumeObject) bool { return o.Spec.Claim != "" })
			p.guards.releasePod(pod, append(annotated, claimed...))
		}
		if serving && p.allHealthy(claimed) && p.allHealthy(volumes[nameOf(pod)]) {
			continue
		}
		own := slices.DeleteFunc(volumes[nameOf(pod)], func(o *v1alpha1.VolumeObject) bool { return !usesVolume(pod, o) })
		own = append(own, claimed...)
		volumes[nameOf(pod)] = own
		switch node := pod.Spec.NodeName; {
		case node == "":
			p.retryUnscheduled(pod, claimed)
		case p.lost[node]:
			p.failOver(pod, own)
		case p.rescuePod(pod, own):
		case pod.DeletionTimestamp == nil && !p.reunite(pod, claimed):
			p.moveBlockedPod(pod, own)
		}
	}
	p.rollSidecars(volumes)
}

// DeviceLost reports whether a pod that has not ended has a mount or a raw device that has failed for good.
func (s *State) DeviceLost(pod *corev1.Pod) bool {
	report := s.Nodes[pod.Spec.NodeName].Report
	return report != nil && slices.Contains(report.LostDevices, string(pod.UID)) && pod.DeletionTimestamp == nil &&
		pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed
}

// Ready reports whether a pod is ready and is not being deleted.
func Ready(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// usesVolume reports whether the pod uses the Volume, which may instead belong to an earlier pod of
// the same name.
func usesVolume(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	return (o.Spec.Claim == "" || o.Status.OwnerUID == string(pod.UID)) &&
		slices.Contains(webhook.VolumesOf(pod.Annotations), o.Labels[spec.Domain+"/volume"])
}

func begun(o *v1alpha1.VolumeObject) bool { return o.Status.Phase != v1alpha1.VolumePending }

// immovable returns why a pod must not be deleted to move it to another node, or "" if it may be.
func (p *podRules) immovable(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) string {
	if !isRecreated(pod) {
		return "no controller would recreate it on another node"
	}
	return p.undeletable(pod, volumes)
}

// isRecreated reports whether a deleted pod gets a successor that can run on another node.
func isRecreated(pod *corev1.Pod) bool {
	controller := metav1.GetControllerOf(pod)
	return controller != nil && controller.Kind != "DaemonSet"
}

// runsToCompletion reports whether a pod belongs to a Job or a step of a workflow. Their controllers
// count a deleted pod as a failure, even if it never started, so such a pod must be left to wait.
func runsToCompletion(pod *corev1.Pod) bool {
	return pod.Spec.RestartPolicy == corev1.RestartPolicyNever || pod.Spec.RestartPolicy == corev1.RestartPolicyOnFailure
}

// undeletable returns why a pod's volumes must stay on its node, or "" if they need not.
func (p *podRules) undeletable(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) string {
	switch claimed, otherClaims := p.ClaimsOf(pod); {
	case otherClaims:
		return "it has a PersistentVolumeClaim of another driver, which Remora cannot fence"
	case p.movedRecently(pod):
		return fmt.Sprintf("a pod with the same name was moved less than %v ago (--failover-every)", p.FailoverEvery)
	case pod.Status.Phase == corev1.PodPending && !slices.ContainsFunc(volumes, begun):
		return "" // the pod has no data yet
	case p.readsOnly(pod):
		return ""
	case len(volumes) == 0 || len(volumes) != len(webhook.VolumesOf(pod.Annotations))+len(claimed):
		return "not all of its volumes are set up"
	}
	for _, o := range volumes {
		if p.Classes[o.Spec.Class].Failover == v1alpha1.FailoverNever {
			return "class " + o.Spec.Class + " sets failover: never"
		}
		if !p.Majority(o, pod.Spec.NodeName) {
			return "Volume " + o.Name + " has no in-sync quorum on the other nodes"
		}
	}
	return ""
}

// movedRecently reports whether a pod must wait for FailoverEvery. The pods of a lost node need not, unless
// their controller keeps creating them on that node.
func (p *podRules) movedRecently(pod *corev1.Pod) bool {
	if p.lost[pod.Spec.NodeName] {
		return pod.Status.Phase == corev1.PodPending && !p.deleted[nameOnNode(pod)].IsZero()
	}
	return !p.deleted[nameOf(pod)].IsZero()
}

func nameOnNode(pod *corev1.Pod) string { return nameOf(pod) + "@" + pod.Spec.NodeName }

// failOver force-deletes a pod on a lost node. If the pod is in fact still running, the next pod's
// higher epoch fences it.
func (p *podRules) failOver(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) {
	node := pod.Spec.NodeName
	notAvoided := func(o *v1alpha1.VolumeObject) bool {
		used := slices.Contains(o.Status.Nodes, node) || o.Status.Remote && o.PodNode() == node
		return begun(o) && used && !slices.Contains(o.Status.Avoid, node)
	}
	why, outcome := p.immovable(pod, volumes), "its replacement will find all synced data on another node"
	if !isRecreated(pod) {
		if waiter, claim := p.waitsForClaimOf(pod); waiter != nil {
			why = p.undeletable(pod, volumes)
			outcome = fmt.Sprintf("nothing recreates it on another node, but it kept claim %s from pod %s", claim, waiter.Name)
		}
	}
	switch {
	case why != "":
		if p.lasted(degradedGrace, fact{what: "stays", of: string(pod.UID)}) {
			p.do(Notify, pod, warning("PodNotFailedOver", "node %s is lost, but the pod cannot be failed over: %s. "+
				"Bring the node back%s",
				node, why, p.manualFailover(pod, volumes)))
		}
	case !slices.ContainsFunc(volumes, notAvoided):
		p.do(ForceDelete, pod, warning("PodFailedOver", "node %s is lost: its Lease is not being renewed and no "+
			"keeper receives traffic from it. The pod was force-deleted; %s", node, outcome))
	}
}

// manualFailover completes the advice for a pod on a lost node. It names a forced deletion only if
// the next pod could then start on another node.
func (p *podRules) manualFailover(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) string {
	stranded := func(o *v1alpha1.VolumeObject) bool { return begun(o) && !p.Majority(o, pod.Spec.NodeName) }
	force := fmt.Sprintf("kubectl -n %s delete pod %s --force", pod.Namespace, pod.Name)
	switch controller := metav1.GetControllerOf(pod); {
	case slices.ContainsFunc(volumes, stranded):
		return "; deleting the pod does not help. See kubectl remora doctor"
	case controller == nil:
		return "; or, if it is powered off: save the pod's manifest, run " + force + ", and create the pod again without spec.nodeName"
	case controller.Kind == "DaemonSet":
		return ""
	}
	return "; or, if it is powered off: " + force
}

// moveBlockedPod deletes a pod whose node cannot serve one of its volumes, if another node could.
func (p *podRules) moveBlockedPod(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) {
	node := pod.Spec.NodeName
	for _, o := range volumes {
		a, owner := volume.ActivityOf(o), p.Owner(o)
		if o.KeeperOwned() || a.Is(volume.Inactive) || a.Is(volume.Reverting) && owner != pod ||
			o.Spec.Claim != "" && owner != nil && owner != pod && !IsGuest(o, pod) {
			continue // the pod is waiting for the owner, a promotion or a revert, not for its node
		}
		v := o.Volume()
		m := memberOn(&v, node)
		why := p.failing(o, m)
		sidecar := sidecarStatus(pod)
		// A sidecar that has not started yet, for example during a slow image pull, is not a fault.
		starting := p.Owner(o) == pod && sidecar.RestartCount == 0 && sidecar.State.Running == nil
		if why == "" && !starting && p.Nodes[node].Report != nil && !working(p.Replica(o, m)) && !Ready(pod) {
			why = "is not served"
		}
		elsewhere := slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool {
			return m.Node != node && !m.Witness && p.inSync(o, m) && !p.Replica(o, m).Full
		})
		timeout := blockedPodTimeout
		if p.onFailedDisk(m) && o.Status.Locality == v1alpha1.LocalityPreferred {
			timeout = continueTimeout
		} else if p.onFailedDisk(m) {
			timeout = joinTimeout
		}
		if why != "" && elsewhere && (!p.Replica(o, m).Full || len(p.placer.choose(o, asReplica, v.Nodes, 1)) > 0) &&
			p.lasted(timeout, fact{what: "waits", of: string(pod.UID)}) && p.immovable(pod, volumes) == "" {
			p.do(Delete, pod, warning("PodMoved", "the replica of Volume %s on node %s %s (for at least %v), and other "+
				"nodes have in-sync replicas; deleted the pod so that it is rescheduled", o.Name, node, why, timeout))
			return
		}
	}
}

// retryUnscheduled deletes an unschedulable pod that is pinned to a node, or avoids one, for a reason
// that no longer holds. The pod's node affinity is immutable, so only a new pod can use other nodes.
func (p *podRules) retryUnscheduled(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) {
	if p.pinOutdated(pod, claimed) && p.lasted(joinTimeout, fact{what: "pinned", of: string(pod.UID)}) {
		p.do(Delete, pod, normal("PodMoved", "deleted the unschedulable pod because its claims no longer "+
			"restrict it to node %s", webhook.PinnedTo(pod.Annotations)[0]))
		return
	}
	for _, node := range webhook.AvoidedBy(pod.Annotations) {
		avoided := func(o *v1alpha1.VolumeObject) bool {
			return o.Namespace == pod.Namespace && slices.Contains(o.Status.Avoid, node)
		}
		why := "has recovered"
		if !webhook.MayRunOn(pod, p.Nodes[node].Object) { // Karpenter adds no node for a pod that avoids one by name
			why = "no longer accepts pods anyway"
		} else if p.Nodes[node].Report == nil || slices.ContainsFunc(p.Volumes, avoided) {
			continue
		}
		if metav1.GetControllerOf(pod) != nil && p.lasted(joinTimeout, fact{what: "unscheduled", of: string(pod.UID)}) {
			p.do(Delete, pod, normal("PodMoved", "deleted the unschedulable pod because node %s, which it avoids, %s", node, why))
			return
		}
	}
}

// pinOutdated reports whether a pod was pinned to a node in order to share claims with a pod that
// is no longer there, or because of a volume that now has more replicas.
func (p *podRules) pinOutdated(pod *corev1.Pod, claimed []*v1alpha1.VolumeObject) bool {
	pinned := webhook.PinnedTo(pod.Annotations)
	if len(pinned) != 1 || len(claimed) == 0 || len(webhook.VolumesOf(pod.Annotations)) > 0 || metav1.GetControllerOf(pod) == nil {
		return false
	}
	if runsToCompletion(pod) && webhook.MayRunOn(pod, p.Nodes[pinned[0]].Object) {
		return false // the pod starts when the node has capacity
	}
	return !slices.ContainsFunc(claimed, func(o *v1alpha1.VolumeObject) bool {
		return volume.Pins(o) == pinned[0] || o.PodNode() == pinned[0] && p.InUse(o)
	})
}

// spreadControllers deletes one controller pod if drains have left both on the same node, because
// no controller would remain to handle that node's failure.
func (p *podRules) spreadControllers() {
	const spreadAfter = 5 * time.Second // time for the scheduler to learn about the free node
	if p.Self == nil {
		return
	}
	selector, free := labels.SelectorFromValidatedSet(p.Self.Spec.NodeSelector), false
	for name, n := range p.Nodes {
		free = free || name != p.Self.Spec.NodeName && n.Report != nil && len(n.Object.Spec.Taints) == 0 &&
			selector.Matches(labels.Set(n.Object.Labels))
	}
	for _, pod := range p.OwnPods {
		twin := pod != p.Self && maps.Equal(pod.Labels, p.Self.Labels) && pod.Spec.NodeName == p.Self.Spec.NodeName
		if twin && free && Ready(pod) && p.lasted(spreadAfter, fact{what: "twin", of: pod.Name}) {
			p.do(Delete, pod, normal("PodMoved",
				"deleted this controller pod because both controller pods were on node %s", pod.Spec.NodeName))
		}
	}
}
