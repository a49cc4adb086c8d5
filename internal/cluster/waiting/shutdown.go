package waiting

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
)

// whyNotStopped explains a terminating pod.
func (d *diagnosis) whyNotStopped(pod *corev1.Pod) *cause {
	node := pod.Spec.NodeName
	if pod.Namespace == d.OwnNamespace {
		return d.ownPodNotStopped(pod)
	}
	if injected(pod) && node != "" && d.Nodes[node].Down() { // no application uses its grace period
		return d.notFailedOver(pod)
	}
	// A pod's deletionTimestamp is the end of its grace period. Until then, the application may take its time.
	if !injected(pod) || node == "" || !d.overdue(pod) || len(pod.Finalizers) > 0 && kubeletDone(pod) {
		return nil
	}
	if c := d.noPlugin(pod); c != nil {
		return c.prefixed("its volumes cannot be unmounted: ")
	}
	for _, o := range d.volumesOf(pod) {
		if c := d.noQuorum(o, node); c != nil {
			return c.prefixed("its last writes cannot finish: ")
		}
	}
	if d.age(*pod.DeletionTimestamp) < UnknownAfter || len(d.volumesOf(pod)) == 0 {
		return nil
	}
	return warns(d.whereToLook(pod), "its grace period ended %v ago, and its volumes may still be mounted on node %s",
		d.age(*pod.DeletionTimestamp), node)
}

// unconfirmedEnd explains a deleted pod whose kubelet cannot reach the API server. The pod may still be writing,
// so it is not failed over.
func (d *diagnosis) unconfirmedEnd(pod *corev1.Pod) *cause {
	node, volumes := pod.Spec.NodeName, d.volumesOf(pod)
	stranded := func(o *v1alpha1.VolumeObject) bool { return !d.Majority(o, node) }
	if pod.DeletionTimestamp == nil || !d.Nodes[node].Down() || len(volumes) == 0 || slices.ContainsFunc(volumes, stranded) {
		return nil
	}
	return stops(fmt.Sprintf("restore the link from %s to the API server, or power the node off, which fails its pods over; "+
		"or fence the pod, which loses its unsynced writes: kubectl -n %s delete pod %s --force", node, pod.Namespace, pod.Name),
		"node %s does not reach the API server, so the end of pod %s cannot be confirmed, and its successor waits", node, pod.Name)
}

// kubeletDone reports whether the kubelet has unmounted a pod's volumes and confirmed its deletion.
func kubeletDone(pod *corev1.Pod) bool {
	return pod.DeletionGracePeriodSeconds != nil && *pod.DeletionGracePeriodSeconds == 0
}

// ownPodNotStopped explains a keeper that waits for a shutdown permit, or a node plugin that waits for
// the writes of a block volume.
func (d *diagnosis) ownPodNotStopped(pod *corev1.Pod) *cause {
	node := pod.Spec.NodeName
	grace := time.Duration(*cmp.Or(pod.DeletionGracePeriodSeconds, new(int64))) * time.Second
	if d.age(metav1.NewTime(pod.DeletionTimestamp.Add(-grace))) < Grace || d.Nodes[node].Down() {
		return nil
	}
	logs := fmt.Sprintf("read its log: kubectl -n %s logs %s", pod.Namespace, pod.Name)
	switch pod.Labels[labelName] {
	case "remora-keeper":
		if c := d.quorumNeeds(node, d.withoutPermit(node)); c != nil {
			return c.prefixed("it has no shutdown permit, because ")
		}
		return warns(logs, "it has no shutdown permit yet; keepers that share volumes stop one at a time")
	case "remora-node":
		for _, o := range d.Volumes {
			if o.PodNode() == node && o.Status.FSType != "" && d.InUse(o) {
				if c := d.noQuorum(o, node); c != nil {
					return c.prefixed("a block volume in namespace %s cannot finish its writes: ", o.Namespace)
				}
			}
		}
	}
	return nil
}

// withoutPermit returns the volumes for which a node's keeper gets no shutdown permit, because another
// voter is not in sync or has a full disk.
func (d *diagnosis) withoutPermit(node string) (volumes []*v1alpha1.VolumeObject) {
	for _, o := range d.Volumes {
		kept := volume.HasMember(new(o.Volume()), node) && !d.HoldsReplica(o, node)
		behind := func(m v1alpha1.Member) bool {
			replica := d.Replica(o, m)
			return m.Node != node && m.Votes() && (replica.State != status.InSync || replica.Full)
		}
		if kept && slices.ContainsFunc(o.Status.Members, behind) {
			volumes = append(volumes, o)
		}
	}
	return volumes
}

// quorumNeeds explains why volumes need a node for their quorum. It returns nil if there are
// no volumes.
func (d *diagnosis) quorumNeeds(node string, volumes []*v1alpha1.VolumeObject) *cause {
	if len(volumes) == 0 {
		return nil
	}
	o := volumes[0]
	var causes, fixes []string
	for _, m := range o.Status.Members {
		found, replica := d.Diagnose(o, m), d.Replica(o, m)
		switch {
		case m.Node == node || !m.Votes():
		case found.Cause != rules.CauseNone:
			causes = append(causes, found.String())
			fixes = append(fixes, rules.Fixes([]rules.Diagnosis{found})...)
		case d.Drained(m.Node):
			causes = append(causes, "node "+m.Node+" is drained")
			fixes = append(fixes, "when its maintenance is over: kubectl uncordon "+m.Node)
		case replica.Full:
			causes = append(causes, "the disk of node "+m.Node+" is full")
			fixes = append(fixes, "free space on node "+m.Node)
		}
	}
	if len(causes) == 0 {
		causes = append(causes, "another replica is catching up or is on a faulty disk")
	}
	fixes = append(fixes, "for all volumes: kubectl remora drain-check "+node)
	return warns(strings.Join(fixes, "; "), "%d volume(s) need node %s for their quorum, such as %s: %s",
		len(volumes), node, nameOf(o), strings.Join(causes, "; "))
}

// drains reports the nodes whose guard pods cannot be evicted.
func (d *diagnosis) drains() {
	staying := func(pod *corev1.Pod) bool { return pod.DeletionTimestamp == nil }
	for _, name := range slices.Sorted(maps.Keys(d.Nodes)) {
		node := d.Nodes[name]
		guarded := slices.ContainsFunc(d.own[component{rules.Guard, name}], staying)
		switch {
		case !guarded || node.Object == nil:
		case node.Removing():
			d.report("node "+name, d.heldRemoval(name).prefixed("its removal waits: "))
		case node.Object.Spec.Unschedulable:
			d.report("node "+name, d.heldDrain(name).prefixed("is cordoned, and a drain waits: "))
		}
	}
}

func (d *diagnosis) heldDrain(node string) *cause {
	if !d.isReady(component{name: "remora-webhook"}) {
		return warns("keep a node uncordoned for Remora's own pods; see why: kubectl -n "+d.OwnNamespace+" describe pods -l "+
			labelName+"=remora-webhook", "no webhook pod is ready to allow the eviction of its guard")
	}
	if c := d.noController(); c != nil {
		return warns("keep a node uncordoned for Remora's own pods; "+c.fix, "%s", c.text)
	}
	return d.quorumNeeds(node, d.Blocking(node))
}

func (d *diagnosis) heldRemoval(node string) *cause {
	var left []*v1alpha1.VolumeObject
	for _, o := range d.Volumes {
		if volume.HasMember(new(o.Volume()), node) {
			left = append(left, o)
		}
	}
	if len(left) == 0 {
		return d.heldDrain(node)
	}
	return warns("add a node if none can take them; for their progress: kubectl remora drain-check "+node,
		"%d volume(s) still have a replica there, such as %s", len(left), nameOf(left[0]))
}
