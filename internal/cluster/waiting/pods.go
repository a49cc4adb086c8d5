package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// whyNotStarted follows a pod through the steps of its start: injection, provisioning, scheduling,
// mounting, and the start of its sidecar.
func (d *diagnosis) whyNotStarted(pod *corev1.Pod) *cause {
	claims := d.claimsOf(pod)
	usesRemora := len(claims)+len(webhook.VolumesOf(pod.Annotations)) > 0
	// A sidecar that idles, because no claim is Remora's, can still keep the pod from starting.
	if !usesRemora && !injected(pod) || d.age(pod.CreationTimestamp) < Grace || len(pod.Spec.SchedulingGates) > 0 {
		return nil
	}
	if pod.Spec.NodeName != "" && d.Nodes[pod.Spec.NodeName].Down() {
		return d.notFailedOver(pod)
	}
	if d.DeviceLost(pod) { // see devices
		return nil
	} else if pod.Status.Phase == corev1.PodRunning {
		return d.sidecarFailure(pod).prefixed("cannot use its volumes: ")
	}
	if pastRemora(pod) {
		return nil
	}
	c := cmp.Or(d.unboundClaims(claims), d.notInjected(pod, claims), d.unusableVolumes(pod, claims))
	if c == nil && pod.Spec.NodeName == "" {
		c = d.unschedulable(pod, claims)
	} else if c == nil {
		c = d.onNode(pod)
	}
	return c.prefixed("cannot start: ")
}

func injected(pod *corev1.Pod) bool { return pod.Annotations[spec.KeyStatus] != "" }

func sidecarStatus(pod *corev1.Pod) corev1.ContainerStatus {
	for _, c := range pod.Status.InitContainerStatuses {
		if c.Name == webhook.ContainerName {
			return c
		}
	}
	return corev1.ContainerStatus{}
}

// pastRemora reports whether a pending pod waits for one of its own containers. The kubelet handles
// those only after it has mounted the volumes and, except for earlier init containers, after the
// sidecar has started.
func pastRemora(pod *corev1.Pod) bool {
	sidecar := sidecarStatus(pod)
	if sidecar.Started != nil && *sidecar.Started {
		return true
	}
	if sidecar.RestartCount > 0 || begun(sidecar) {
		return false
	}
	return slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses),
		func(c corev1.ContainerStatus) bool { return begun(c) && !c.Ready })
}

// begun reports whether the kubelet has tried to start a container.
func begun(c corev1.ContainerStatus) bool {
	if w := c.State.Waiting; w != nil {
		return w.Reason != "PodInitializing" && w.Reason != "ContainerCreating"
	}
	return c.State.Running != nil || c.State.Terminated != nil
}

// notInjected explains a pod that has a claim of Remora, but no sidecar to serve it.
func (d *diagnosis) notInjected(pod *corev1.Pod, claims []*corev1.PersistentVolumeClaim) *cause {
	const text = "it has no sidecar to serve claim %s, because "
	const recreate = "delete the pod, and create it again unless its controller does"
	switch {
	case injected(pod) || len(claims) == 0:
		return nil
	case pod.Labels[spec.KeyInject] == "false" || pod.Annotations[spec.KeyInject] == "false":
		return stops("remove "+spec.KeyInject+" from the pod template; then "+recreate,
			text+"it has opted out with %s", claims[0].Name, spec.KeyInject)
	case !d.optedIn(pod.Namespace):
		return stops(optIn(pod.Namespace)+"; then "+recreate, text+"its namespace has not opted in", claims[0].Name)
	}
	return stops(recreate, text+"it is older than the namespace's label, the StorageClass or the webhook", claims[0].Name)
}

func (d *diagnosis) optedIn(namespace string) bool {
	o := d.Namespaces[namespace]
	return o == nil || o.Labels[spec.Domain+"/injection"] == "enabled"
}

func optIn(namespace string) string {
	return fmt.Sprintf("kubectl label namespace %s %s/injection=enabled --overwrite", namespace, spec.Domain)
}

// notFailedOver explains a pod that stays on a lost node although it has replicated volumes.
func (d *diagnosis) notFailedOver(pod *corev1.Pod) *cause {
	e := d.newest(pod, controllerEventLifetime, oneOf("PodNotFailedOver"))
	if e == nil {
		return nil
	}
	return fromMessage(finding.Stops, e.Message, "bring node "+pod.Spec.NodeName+" back")
}

// onNode explains a scheduled pod whose claims and Volumes show no problem.
func (d *diagnosis) onNode(pod *corev1.Pod) *cause {
	if c := cmp.Or(d.noPlugin(pod), d.refusal(pod), d.unopenedVolumes(pod), d.sidecarFailure(pod), d.ownerUnreachable(pod)); c != nil {
		return c
	}
	failure := d.newest(pod, nodeEventLifetime, oneOf("FailedMount", "FailedMapVolume", "FailedAttachVolume", "FailedCreatePodSandBox"))
	switch {
	case failure != nil && !begun(sidecarStatus(pod)) && !d.concernsRemora(pod, failure):
		return nil
	case d.age(scheduledAt(pod)) < UnknownAfter:
		return nil
	case failure != nil && !begun(sidecarStatus(pod)):
		return fromMessage(finding.Stops, failure.Message, d.whereToLook(pod))
	}
	return warns(d.whereToLook(pod), "its volumes are not ready after %v on node %s, and no cause is recorded",
		d.age(scheduledAt(pod)), pod.Spec.NodeName)
}

func (d *diagnosis) whereToLook(pod *corev1.Pod) string {
	fix := fmt.Sprintf("read its events and its sidecar's log: kubectl -n %s describe pod %s; "+
		"kubectl -n %[1]s logs %[2]s -c %s", pod.Namespace, pod.Name, webhook.ContainerName)
	for _, plugin := range d.own[component{"remora-node", pod.Spec.NodeName}] {
		return fmt.Sprintf("%s; and the node plugin's log: kubectl -n %s logs %s", fix, plugin.Namespace, plugin.Name)
	}
	return fix
}

// concernsRemora reports whether a failure of the kubelet names one of the pod's Remora volumes.
func (d *diagnosis) concernsRemora(pod *corev1.Pod, e *corev1.Event) bool {
	names := func(volume string) bool { return strings.Contains(e.Message, `volume "`+volume+`"`) }
	inline := func(v corev1.Volume) bool { return isInline(v) && names(v.Name) }
	claimed := func(c *corev1.PersistentVolumeClaim) bool { return names(c.Spec.VolumeName) }
	return slices.ContainsFunc(pod.Spec.Volumes, inline) || slices.ContainsFunc(d.claimsOf(pod), claimed)
}

func isInline(v corev1.Volume) bool { return v.CSI != nil && v.CSI.Driver == spec.Domain }

// noPlugin explains a pod whose node cannot mount or unmount its volumes.
func (d *diagnosis) noPlugin(pod *corev1.Pod) *cause {
	if !slices.ContainsFunc(pod.Spec.Volumes, isInline) { // privileged mode
		return nil
	}
	node := pod.Spec.NodeName
	plugin := component{"remora-node", node}
	describe := fmt.Sprintf("see why: kubectl -n %s describe pods -l %s=remora-node --field-selector spec.nodeName=%s",
		d.OwnNamespace, labelName, node)
	switch {
	case len(d.own[plugin]) == 0:
		return stops("let the DaemonSet remora-node run there (Helm value nodeTolerations), or keep the pod off that node",
			"node %s runs no node plugin", node)
	case !d.isReady(plugin):
		return stops(describe, "the node plugin on %s is not ready", node)
	case !d.registered(node, spec.Domain) || len(d.claimsOf(pod)) > 0 && !d.registered(node, pvc.Driver):
		return stops("set the Helm value kubeletDir to the kubelet's root directory (docs/start/install.md#kubernetes-distributions), "+
			"or finish the upgrade of the plugin", "the node plugin on %s is not registered with the kubelet", node)
	}
	return nil
}

func (d *diagnosis) registered(node, driver string) bool {
	if d.CSINodes == nil {
		return true
	}
	o := d.CSINodes[node]
	return o != nil && slices.ContainsFunc(o.Spec.Drivers, func(c storagev1.CSINodeDriver) bool { return c.Name == driver })
}

// refusal returns the node plugin's reason for not mounting a pod's volumes.
func (d *diagnosis) refusal(pod *corev1.Pod) *cause {
	if begun(sidecarStatus(pod)) && !privileged(pod) {
		return nil // the volumes are mounted
	}
	if !d.optedIn(pod.Namespace) {
		return stops(optIn(pod.Namespace), "its namespace is no longer opted in")
	}
	refusals := []string{volume.ReasonNotGranted, "KernelTooOld", "KubeletApart", "NotInjected", "DiskMissing"}
	// The kubelet reports nothing while the sidecar's hook runs, so an admitted pod can look unchanged.
	if !d.admitted(pod) {
		refusals = append(refusals, "BudgetExceeded", "BudgetInvalid", "NoSuitableDisk", "RestoredWithoutData",
			"VolumeBusy", "VolumeDeleted", "VolumeElsewhere", "VolumeMissing", "VolumeRefused", "VolumeWritingBack")
	}
	return fromEvent(d.newest(pod, nodeEventLifetime, oneOf(refusals...)))
}

func privileged(pod *corev1.Pod) bool {
	sidecar := spec.SidecarOf(pod)
	return sidecar != nil && slices.Contains(sidecar.Args, "--mode="+string(webhook.Privileged))
}

// admitted reports whether the node plugin has granted a pod all of its volumes.
func (d *diagnosis) admitted(pod *corev1.Pod) bool {
	wanted := len(webhook.VolumesOf(pod.Annotations))
	for _, claim := range d.claimsOf(pod) {
		o := d.Bound[nameOf(claim)]
		guest := o != nil && slices.Contains(o.Status.Guests, v1alpha1.Guest{Pod: pod.Name, UID: string(pod.UID)})
		if client := o != nil && isClient(pod, o); !guest && !client {
			wanted++
		}
	}
	return len(d.owned[pod.UID]) >= wanted
}
