package rules

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
)

// maintainGuard creates, updates or deletes the guard of a node. It returns the guard if that stays.
func (p *guardRules) maintainGuard(node string, owner *policyv1.PodDisruptionBudget, annotate bool) (guard *corev1.Pod) {
	n, guards, needed := p.Nodes[node], p.index().guards[node], len(p.index().volumesOn[node]) > 0
	name := guardName(node, p.Self.Spec.Containers[0].Image)
	current := slices.IndexFunc(guards, func(pod *corev1.Pod) bool { return pod.Name == name })
	for i, pod := range guards {
		ended := pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded
		if !needed || ended || current >= 0 && i != current && Ready(guards[current]) {
			p.do(Delete, pod, Event{})
		} else if guard == nil || i == current {
			guard = pod
		}
	}
	switch {
	case !needed:
	case current >= 0:
		// A change would make a concurrent eviction fail.
		if annotate && !n.Cordoned() && !n.Removing() {
			p.annotateGuard(guards[current])
		}
	case n.Cordoned() && !n.Removing(): // a drain may have evicted the guard
	case p.AtPodLimit == nil || !p.AtPodLimit(node): // otherwise the kubelet would kill a pod to admit a critical one
		p.do(Create, p.newGuard(name, node, owner), Event{})
	case guard == nil:
		p.do(Notify, n.Object, warning("GuardMissing", "node %s has reached its pod limit, so no guard protects its "+
			"replicas from drains and autoscalers; remove a pod, or raise the kubelet's maxPods", node))
	}
	return guard
}

const (
	annotationSafeToEvict  = "cluster-autoscaler.kubernetes.io/safe-to-evict"
	annotationDoNotDisrupt = "karpenter.sh/do-not-disrupt"
)

// guardAnnotations tells autoscalers whether they may choose a node. They may not if one of its
// replicas has nowhere to go, because a removal cannot be withdrawn.
func (p *guardRules) guardAnnotations(node string) map[string]string {
	if slices.ContainsFunc(p.index().volumesOn[node], func(o *v1alpha1.VolumeObject) bool { return !p.canLeave(o, node) }) {
		return map[string]string{annotationSafeToEvict: "false", annotationDoNotDisrupt: "true"}
	}
	return map[string]string{annotationSafeToEvict: "true"}
}

// canLeave reports whether another node could take a volume's member without a loss of zone spread.
func (p *guardRules) canLeave(o *v1alpha1.VolumeObject, node string) bool {
	as, nodes := kindOn(o, node), o.Status.Nodes
	if !slices.Contains(nodes, node) {
		return len(nodes) > 0 // it is already leaving, unless the volume has never had a replica group
	}
	return len(nodes) > 1 && slices.ContainsFunc(p.placer.candidatesFor(o, as).nodes, func(to string) bool {
		return !slices.Contains(nodes, to) && p.crowdingChange(o, node, p.Nodes[to].zone()) <= 0 && p.placer.lacksSpace(to, o, as) == ""
	})
}

// releasePod removes the autoscaler annotations that were injected for a single replica, once all
// volumes of the pod are replicated. Karpenter would never evict the pod.
func (p *guardRules) releasePod(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) {
	single := func(o *v1alpha1.VolumeObject) bool { return len(o.Status.Nodes) < 2 }
	if len(volumes) == 0 || slices.ContainsFunc(volumes, single) ||
		len(volumes) < len(webhook.VolumesOf(pod.Annotations))+p.countOwnClaims(pod) {
		return
	}
	var removals []string
	for _, key := range []string{annotationSafeToEvict, annotationDoNotDisrupt} {
		if pod.Annotations[key] != "" && slices.Contains(webhook.AnnotationsOf(pod.Annotations), key) {
			removals = append(removals, fmt.Sprintf("%q:null", key))
		}
	}
	if len(removals) > 0 {
		p.actions = append(p.actions,
			Action{Verb: Patch, Object: pod, Patch: `{"metadata":{"annotations":{` + strings.Join(removals, ",") + `}}}`})
	}
}

// countOwnClaims returns how many of the claims for which a ready pod was injected are Remora's. A claim
// whose class was unknown then, and that has no Volume now, belongs to another driver.
func (p *guardRules) countOwnClaims(pod *corev1.Pod) (n int) {
	uses := pvc.Uses(pod)
	for _, claim := range webhook.ProvisionedOf(pod.Annotations) {
		bound := func(u pvc.Use) bool { return u.Volume == claim.Volume && p.Bound[pod.Namespace+"/"+u.Claim] != nil }
		if claim.Class != "" || slices.ContainsFunc(uses, bound) {
			n++
		}
	}
	return n
}

func (p *guardRules) annotateGuard(guard *corev1.Pod) {
	if want := p.guardAnnotations(guard.Spec.NodeName); want[annotationSafeToEvict] != guard.Annotations[annotationSafeToEvict] {
		keep := "null"
		if want[annotationDoNotDisrupt] != "" {
			keep = `"true"`
		}
		p.actions = append(p.actions, Action{Verb: Patch, Object: guard, Patch: fmt.Sprintf(
			`{"metadata":{"annotations":{%q:%q,%q:%s}}}`, annotationSafeToEvict, want[annotationSafeToEvict], annotationDoNotDisrupt, keep)})
	}
}

func guardLabels() map[string]string {
	return map[string]string{labelName: Guard, "app.kubernetes.io/part-of": "remora"}
}

// guardName returns a short pod name that is unique for a node name of any length. It depends on the
// image, so a guard with an earlier image can stay until its replacement is ready.
func guardName(node, image string) string {
	host, _, _ := strings.Cut(node, ".")
	return fmt.Sprintf("%s-%.39s-%.5x", Guard, host, sha256.Sum256([]byte(node+"/"+image)))
}

// newGuard returns a pod that bypasses the scheduler, so only NoExecute taints affect it.
func (p *guardRules) newGuard(name, node string, owner *policyv1.PodDisruptionBudget) *corev1.Pod {
	guard := p.newIdlePod(name, owner)
	guard.Annotations, guard.Spec.NodeName, guard.Spec.PriorityClassName = p.guardAnnotations(node), node, p.Self.Spec.PriorityClassName
	guard.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute}}
	return guard
}

func (p *guardRules) newIdlePod(name string, owner *policyv1.PodDisruptionBudget) *corev1.Pod {
	own := p.Self.Spec.DeepCopy()
	return &corev1.Pod{ObjectMeta: OwnedBy(owner, name, guardLabels()), Spec: corev1.PodSpec{
		ImagePullSecrets: own.ImagePullSecrets, ServiceAccountName: Guard, AutomountServiceAccountToken: new(false),
		SecurityContext: own.SecurityContext, TerminationGracePeriodSeconds: new(int64(1)),
		Containers: []corev1.Container{{Name: "guard", Image: own.Containers[0].Image,
			Command: []string{"/bin/remora-init", "wait"}, SecurityContext: own.Containers[0].SecurityContext}},
	}}
}
