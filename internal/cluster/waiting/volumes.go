package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// volumesOf returns the existing Volumes that a pod has or will get. The node plugin chooses among
// several Volumes for a pod with a generated name, so those are known only once the pod owns them.
func (d *diagnosis) volumesOf(pod *corev1.Pod) []*v1alpha1.VolumeObject {
	all := slices.Clone(d.owned[pod.UID])
	add := func(o *v1alpha1.VolumeObject) {
		if o != nil && !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	for _, name := range webhook.VolumesOf(pod.Annotations) {
		add(d.volumes[pod.Namespace+"/"+name+"-"+pod.Name])
	}
	for _, claim := range d.claimsOf(pod) {
		add(d.Bound[nameOf(claim)])
	}
	return all
}

// usersOf returns the existing pods that use a Volume, its owner first.
func (d *diagnosis) usersOf(o *v1alpha1.VolumeObject) (users []*corev1.Pod) {
	for _, user := range append([]v1alpha1.Guest{{UID: o.Status.OwnerUID}}, o.Status.Guests...) {
		if pod := d.pods[types.UID(user.UID)]; pod != nil {
			users = append(users, pod)
		}
	}
	if o.Shared() {
		users = append(users, d.Users(o)...)
	}
	return users
}

// unusableVolumes explains why the node plugin cannot grant a pod one of its volumes.
func (d *diagnosis) unusableVolumes(pod *corev1.Pod, claims []*corev1.PersistentVolumeClaim) *cause {
	for _, claim := range claims {
		if e := d.decided[claim.UID]; e.Reason == "VolumeMissing" || e.Reason == "VolumeRefused" {
			return fromMessage(finding.Stops, "claim "+claim.Name+": "+e.Message, fixOf(e.Reason))
		}
	}
	for _, o := range d.volumesOf(pod) {
		switch blocked, claim := volume.ActivityOf(o).AdmitPod(string(pod.UID)), d.claims[o.Namespace+"/"+o.Spec.Claim]; {
		case blocked.Cause == volume.Importing && claim != nil:
			return d.awaitedSource(claim, o).prefixed("claim %s: ", claim.Name)
		case blocked.Cause&volume.Reverting != 0:
			return d.reverting(o)
		case blocked.Cause == volume.Superseded:
			return stops(blocked.Fix, "%s", blocked.Why)
		case blocked.Cause&volume.Inactive != 0:
			return warns(blocked.Fix, "%s", blocked.Why)
		}
		if slices.Contains(d.usersOf(o), pod) || o.Status.OwnerUID == string(pod.UID) {
			// After an etcd restore, the owner itself can be scheduled again, to another node.
			if c := d.elsewhere(pod, o); c != nil {
				return c
			}
			continue
		}
		if c := cmp.Or(d.deletedVolume(o), d.classOfClaim(o), d.inUse(pod, o), d.elsewhere(pod, o),
			clientLimit(pod, o)); c != nil {
			return c
		}
	}
	return d.newVolumes(pod)
}

func (d *diagnosis) deletedVolume(o *v1alpha1.VolumeObject) *cause {
	switch {
	case o.DeletionTimestamp != nil:
		return stops(fmt.Sprintf("to keep the data, stop the workload, wait until the Volume is gone, and run: "+
			"kubectl remora undelete -n %s %s", o.Namespace, o.Name), "Volume %s is being deleted", o.Name)
	case o.Status.Phase == v1alpha1.VolumeDeleted:
		return stops(fmt.Sprintf("to start with an empty volume: kubectl -n %s delete volumes.remora.dev %s",
			o.Namespace, o.Name), "the only replica of Volume %s was deleted on request", o.Name)
	}
	return nil
}

// classOfClaim explains a claim's Volume whose class is unusable. The settings of an annotated volume
// are in its pod's spec.
func (d *diagnosis) classOfClaim(o *v1alpha1.VolumeObject) *cause {
	if o.Spec.Claim == "" {
		return nil
	}
	return d.unusableClass(o.Spec.Class).prefixed("claim %s: ", o.Spec.Claim)
}

// inUse explains a pod that must wait for another pod of the same volume.
func (d *diagnosis) inUse(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	users := d.usersOf(o)
	if len(users) == 0 || o.Spec.ReadOnly || o.Shared() {
		return nil
	}
	user, what := users[0], "Volume "+o.Name
	claim := d.claims[o.Namespace+"/"+o.Spec.Claim]
	fix := fmt.Sprintf("stop pod %s, or give this pod its own volume", user.Name)
	if claim != nil {
		what = "claim " + claim.Name
	}
	if claim != nil && !pvc.Exclusive(&claim.Spec) {
		if pod.Spec.NodeName == "" || pod.Spec.NodeName == user.Spec.NodeName {
			return nil // the pods can share the claim
		}
		fix = fmt.Sprintf("run this pod on node %s, where it can share the claim, or stop pod %s",
			user.Spec.NodeName, user.Name)
	}
	if c := d.unconfirmedEnd(user); c != nil {
		return c.prefixed("%s is in use: ", what)
	} else if user.DeletionTimestamp != nil {
		return warns(fmt.Sprintf("wait, or see why that pod does not stop: kubectl -n %s describe pod %s",
			user.Namespace, user.Name), "%s is in use by the terminating pod %s on node %s",
			what, user.Name, user.Spec.NodeName)
	}
	return stops(fix, "%s is in use by pod %s on node %s", what, user.Name, user.Spec.NodeName)
}

// elsewhere explains a pod that was scheduled away from the only replica of its volume.
func (d *diagnosis) elsewhere(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	node := volume.Pins(o)
	if node == "" || o.Status.Remote && o.Status.OwnerUID == string(pod.UID) || pod.Spec.NodeName == "" || pod.Spec.NodeName == node {
		return nil
	}
	fix := "delete this pod, and let the next one run on node " + node
	if unavailable := d.unavailable(node); unavailable != nil {
		fix = unavailable.fix + "; then " + fix
	}
	return stops(fix, "it is on node %s, but the only replica of Volume %s is on node %s", pod.Spec.NodeName, o.Name, node)
}

// unopenedVolumes explains why the sidecar of an admitted pod has not opened one of its volumes.
func (d *diagnosis) unopenedVolumes(pod *corev1.Pod) *cause {
	volumes := d.volumesOf(pod)
	for _, o := range volumes {
		if c := d.missingKey(o); c != nil {
			return c
		}
	}
	if c := d.sidecarEvent(pod); c != nil {
		return c
	}
	for _, o := range volumes {
		if o.KeeperOwned() {
			if c := d.notAttached(pod, o); c != nil {
				return c
			}
			continue
		}
		c := cmp.Or(d.failedReplica(pod, o), d.noQuorum(o, pod.Spec.NodeName), d.notBootstrapped(pod, o),
			d.failingOwner(pod, o), d.restoring(pod, o))
		if c != nil {
			return c
		}
	}
	return nil
}

// failingOwner explains a guest that waits for the owner of a shared claim to mount it.
func (d *diagnosis) failingOwner(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	owner := d.pods[types.UID(o.Status.OwnerUID)]
	if owner == nil || !rules.IsGuest(o, pod) || owner.Status.Phase == corev1.PodRunning {
		return nil
	}
	return cmp.Or(d.sidecarEvent(owner), d.sidecarFailure(owner), d.notBootstrapped(owner, o)).
		prefixed("pod %s must mount the claim %s first, but: ", owner.Name, o.Spec.Claim)
}

func (d *diagnosis) missingKey(o *v1alpha1.VolumeObject) *cause {
	secret := volume.KeySecret(o.ID())
	if d.Keys == nil || o.Status.KeyID == "" || d.Keys[secret] {
		return nil
	}
	return stops(fmt.Sprintf("restore the Secret %s in namespace %s from a backup; until then, restart no node plugin, "+
		"because it may have the key in memory", secret, v1alpha1.KeysNamespace),
		"the encryption key of Volume %s is missing", o.Name)
}

// failedReplica explains a replica on the pod's own node that cannot be opened.
func (d *diagnosis) failedReplica(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	for _, found := range d.Diagnoses(o) {
		if found.Node != pod.Spec.NodeName || found.Cause != rules.CauseDiskMissing && found.Cause != rules.CauseFailed {
			continue
		}
		text := found.String()
		if e := d.newest(o, nodeEventLifetime, oneOf("ReplicaFailed")); e != nil && found.Cause == rules.CauseFailed {
			text = e.Message
		}
		return stops(found.Fix, "Volume %s: %s", o.Name, text)
	}
	return nil
}

// noQuorum explains a volume that would have no quorum even if the replica on the pod's node ran. That
// replica is usually down only because its sidecar has not started, unless it was declared lost.
func (d *diagnosis) noQuorum(o *v1alpha1.VolumeObject, node string) *cause {
	if o.Status.Phase != v1alpha1.VolumeReady || !new(o.Volume()).UsesReplicaGroup() || d.Majority(o) {
		return nil
	}
	down := slices.DeleteFunc(d.Diagnoses(o), func(found rules.Diagnosis) bool {
		return found.Node == node && found.Cause != rules.CauseGivenUp
	})
	if n := voters(o); n-len(down) > n/2 {
		return nil
	}
	var causes []string
	for _, found := range down {
		causes = append(causes, found.String())
	}
	if d.Unconfirmed(o) {
		return warns(d.QuorumFix(o), "Volume %s may have no quorum: %s", o.Name, strings.Join(causes, "; "))
	}
	return stops(cmp.Or(d.QuorumFix(o), "see docs/operate/operations.md#recover-from-a-lost-quorum"),
		"Volume %s has no quorum: %s", o.Name, strings.Join(causes, "; "))
}

func voters(o *v1alpha1.VolumeObject) (n int) {
	for _, m := range o.Status.Members {
		if m.Votes() {
			n++
		}
	}
	return n
}

// runs reports whether a node's health report shows a member running without an error.
func (d *diagnosis) runs(o *v1alpha1.VolumeObject, m v1alpha1.Member) bool {
	return d.Replica(o, m).State != "" && d.Diagnose(o, m).Cause == rules.CauseNone
}

// notBootstrapped explains a new volume that waits for the controller to choose its nodes, or for their
// keepers to create its replicas.
func (d *diagnosis) notBootstrapped(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	if o.Status.Phase == v1alpha1.VolumeReady || !new(o.Volume()).UsesReplicaGroup() || o.Status.OwnerUID != string(pod.UID) {
		return nil
	}
	return d.noReplicas(o, pod.Spec.NodeName)
}

// noReplicas explains a new volume whose keepers have not created its replicas. A pod's sidecar creates
// the replica on ofPod, which may be empty.
func (d *diagnosis) noReplicas(o *v1alpha1.VolumeObject, ofPod string) *cause {
	if c := d.noController(); c != nil {
		return c.prefixed("the new Volume %s has no replicas yet, and ", o.Name)
	}
	nodes := o.Status.Nodes
	if len(nodes) == 0 && o.KeeperOwned() && o.Status.OwnerNode != "" {
		nodes = []string{o.Status.OwnerNode}
	}
	for _, node := range nodes {
		if report := d.Nodes[node].Report; node != ofPod && (report == nil || !report.Keeper) {
			return stops(fmt.Sprintf("see why: kubectl -n %s get pods -o wide --field-selector spec.nodeName=%s",
				d.OwnNamespace, node),
				"the new Volume %s waits for a replica on node %s, whose keeper or node plugin does not respond", o.Name, node)
		}
	}
	for _, m := range o.Status.Members { // the pod's own replica is a learner if the pod has moved
		if found := d.Diagnose(o, m); found.Cause == rules.CauseDiskMissing && (m.Votes() || m.Node == ofPod) {
			return stops(found.Fix, "the new Volume %s: %v", o.Name, found)
		}
	}
	lacksReplica := func(node string) bool {
		return !slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool { return m.Node == node && d.runs(o, m) })
	}
	if len(nodes) > 0 && !slices.ContainsFunc(nodes, lacksReplica) {
		return nil // every replica that failed has recovered
	}
	return fromEvent(d.newest(o, nodeEventLifetime, oneOf("ReplicaFailed"))).prefixed("the new Volume %s: ", o.Name)
}

// restoring explains a pod whose running sidecar fills a new volume from the bucket.
func (d *diagnosis) restoring(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	from := cmp.Or(o.Status.RestoredFrom, o.Spec.From, spec.BucketUsesOf(pod)[o.Labels[spec.Domain+"/volume"]].From)
	if o.Status.Phase != v1alpha1.VolumePending || from == "" || sidecarStatus(pod).State.Running == nil {
		return nil
	}
	return warns(fmt.Sprintf("wait; to follow the progress: kubectl -n %s logs -f %s -c %s",
		pod.Namespace, pod.Name, webhook.ContainerName), "Volume %s is being restored from %s", o.Name, from)
}
