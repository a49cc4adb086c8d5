package waiting

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
)

// schedulerAdvice matches the end of the scheduler's message, which only lists what would not help.
var schedulerAdvice = regexp.MustCompile(` (no new claims to deallocate|preemption:).*`)

func scheduling(pod *corev1.Pod) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled {
			return c
		}
	}
	return corev1.PodCondition{}
}

// scheduledAt returns when a pod got its node.
func scheduledAt(pod *corev1.Pod) metav1.Time {
	if at := scheduling(pod).LastTransitionTime; !at.IsZero() {
		return at
	}
	return pod.CreationTimestamp
}

// unschedulable explains a pod that Remora keeps off the nodes that could run it. The scheduler's own
// message names only an affinity, a taint or a capacity that the pod's author did not write.
func (d *diagnosis) unschedulable(pod *corev1.Pod, claims []*corev1.PersistentVolumeClaim) *cause {
	condition := scheduling(pod)
	if condition.Reason != corev1.PodReasonUnschedulable {
		return nil
	}
	scheduler := schedulerAdvice.ReplaceAllString(condition.Message, "")
	if e, warned := d.decided[pod.UID]; warned {
		return fromMessage(finding.Stops, e.Message, fixOf(e.Reason))
	}
	if pinned := webhook.PinnedTo(pod.Annotations); len(pinned) > 0 {
		return d.pinned(pod, pinned, scheduler)
	}
	unbound := slices.IndexFunc(claims, func(c *corev1.PersistentVolumeClaim) bool { return c.Spec.VolumeName == "" })
	if unbound >= 0 && strings.Contains(scheduler, "did not have enough free storage") {
		if c := d.noController(); c != nil {
			return c.prefixed("the scheduler does not know which nodes have space, because ")
		}
		return stops("see kubectl remora capacity; then add disks or nodes, request less, raise the Helm value overcommit, "+
			"or correct diskTags of the VolumeClass (docs/operate/disks.md)",
			"no node that can run it has a suitable disk for claim %s (%s)", claims[unbound].Name, scheduler)
	}
	if avoided := webhook.AvoidedBy(pod.Annotations); len(avoided) > 0 {
		return stops("repair those nodes and recreate the pod, or let the pod run on another node",
			"it avoids %s, which could not serve its volumes, and fits no other node (%s)",
			strings.Join(avoided, ", "), scheduler)
	}
	if strings.Contains(scheduler, v1alpha1.TaintEvacuate) {
		return stops("add a node, or run kubectl remora evacuate NODE --cancel",
			"the nodes that are left are being evacuated (%s)", scheduler)
	}
	return nil
}

// pinned explains a pod that the webhook has restricted to the nodes of its volumes.
func (d *diagnosis) pinned(pod *corev1.Pod, nodes []string, scheduler string) *cause {
	why := "its volumes"
	for _, o := range d.volumesOf(pod) {
		if o.Shared() || o.Status.Locality == v1alpha1.LocalityPreferred { // restricts no pod
			continue
		}
		if slices.Contains(nodes, volume.Bound(new(o.Volume()))) {
			why = "the only replica of Volume " + o.Name
		} else if users := d.usersOf(o); len(users) > 0 {
			why = fmt.Sprintf("pod %s, with which it shares claim %s", users[0].Name, o.Spec.Claim)
		}
	}
	c := stops("make room for the pod there, or correct its own node selector, affinity or tolerations",
		"it does not fit there (%s)", scheduler)
	if unavailable := d.unavailable(nodes[0]); unavailable != nil {
		c = unavailable
	}
	return c.prefixed("it must run on node %s, which has %s, but ", strings.Join(nodes, " or "), why)
}

// unavailable explains a node that accepts no pods.
func (d *diagnosis) unavailable(name string) *cause {
	switch node := d.Nodes[name]; {
	case node.Object == nil:
		return stops("join "+shell.Word(name)+" to the cluster again with its name and disk, or restore a snapshot into a new volume",
			"%s was deleted", name)
	case node.Down():
		return stops("bring node "+name+" back", "%s is not ready", name)
	case node.Object.Spec.Unschedulable:
		return stops("kubectl uncordon "+name, "%s is cordoned", name)
	case d.Evacuating(name) && !node.Removing():
		return stops("kubectl remora evacuate "+name+" --cancel", "%s is being evacuated", name)
	}
	return nil
}
