package rules

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook"
)

const reasonSidecar = "SidecarUpgraded"

// rollout identifies the pod whose sidecar is being upgraded.
type rollout struct {
	pod      types.UID
	restarts int32 // the sidecar's restart count before the upgrade
}

// rollSidecars upgrades running pods to Config.SidecarImage, one at a time. It continues only while
// every upgraded pod is healthy, so a bad image stops the rollout at the first pod.
func (p *podRules) rollSidecars(volumes map[string][]*v1alpha1.VolumeObject) {
	if p.SidecarImage == "" {
		return
	}
	if r := p.rolling; r != nil && p.index().pods[string(r.pod)] != nil && sidecarStatus(p.index().pods[string(r.pod)]).RestartCount == r.restarts {
		return
	}
	unsettled := func(o *v1alpha1.VolumeObject) bool { return new(o.Volume()).UsesReplicaGroup() && !p.Settled(o) }
	var next *corev1.Pod
	for _, pod := range p.Pods {
		i := slices.IndexFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == webhook.ContainerName })
		if i < 0 || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil ||
			!slices.Contains(pod.Spec.InitContainers[i].Args, "--mode="+string(webhook.Node)) {
			continue
		}
		well := sidecarStatus(pod).Ready && !slices.ContainsFunc(volumes[nameOf(pod)], unsettled)
		if done := pod.Spec.InitContainers[i].Image == p.SidecarImage; done && !well {
			return
		} else if !done && well && next == nil {
			next = pod
		}
	}
	// Wait until all health reports from before the previous upgrade have expired.
	if next != nil && p.lasted(health.Expiry, fact{what: "next", of: string(next.UID)}) {
		p.actions = append(p.actions, Action{Verb: Patch, Object: next,
			Patch: fmt.Sprintf(`{"spec":{"initContainers":[{"name":%q,"image":%q}]}}`, webhook.ContainerName, p.SidecarImage),
			Event: normal(reasonSidecar,
				"upgrading the sidecar to image %s; application I/O pauses briefly and open files stay valid", p.SidecarImage)})
	}
}

func sidecarStatus(pod *corev1.Pod) corev1.ContainerStatus {
	for _, c := range pod.Status.InitContainerStatuses {
		if c.Name == webhook.ContainerName {
			return c
		}
	}
	return corev1.ContainerStatus{}
}
