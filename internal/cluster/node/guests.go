package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// Pods on one node may share a ReadWriteOnce claim. The first is the owner, whose sidecar serves the
// volume. The others are guests, which get a bind mount of the owner's mount (share.go). When the
// owner ends, a guest takes its place (handover.go).

// join decides whether a pod becomes a guest of a claim's Volume or its owner, or must wait. It
// removes the guests that have ended from o.
func (ad *admitter) join(ctx context.Context, id podID, pod *corev1.Pod, c boundClaim, o *v1alpha1.VolumeObject,
) (guest bool, _ error) {
	if o.Status.OwnerUID == id.UID {
		return false, nil
	}
	owner, err := liveOwner(ctx, ad.cfg.API, id, o)
	if err != nil {
		return false, err
	}
	users, err := ad.pruneGuests(ctx, id, o)
	if err != nil {
		return false, err
	}
	if owner != nil {
		users = append(users, owner)
	}
	if len(users) == 0 {
		if busy := ad.checkWrittenBack(ctx, o); busy != nil {
			return false, busy
		}
		return false, nil
	}
	busy := &refusal{reason: "VolumeBusy",
		terminating: !slices.ContainsFunc(users, func(p *corev1.Pod) bool { return p.DeletionTimestamp == nil })}
	replaced, err := ad.replacedWriter(ctx, pod, c, users)
	if err != nil {
		return false, err
	}
	why, holder := "", ad.pods.holderOf(id.Namespace, o.Name)
	switch {
	case o.PodNode() != ad.cfg.Node && volume.FailingOver(o):
		why = "that node has failed, so this pod starts after the pods there are deleted; if they stay, see their events"
	case o.PodNode() != ad.cfg.Node:
		why = "only pods on that node can share it, so this pod starts after they are deleted; " +
			"if this pod has a controller and may run on that node, it is recreated there"
	case busy.terminating || pvc.Exclusive(&c.object.Spec):
		why = "this pod starts after the other is deleted"
	case replaced != nil:
		users, busy.terminating = append(users, replaced), replaced.DeletionTimestamp != nil
		why = "this pod replaces that pod, and starts after it is deleted, so that the claim has one writer; if the " +
			"rollout does not delete it, give the workload the strategy Recreate, or maxSurge: 0"
	case owner == nil: // a guest that has the volume mounted is about to take over
		return holder != nil && len(ad.pods.guestsOf(id.Namespace, o.Name)) > 0, nil
	case holder == nil && ad.pods.overtaken(o):
		o.Status.Guests = append(o.Status.Guests, v1alpha1.Guest{Pod: owner.Name, UID: string(owner.UID)})
		return false, nil
	case holder == nil:
		why = "this pod starts after the other has mounted it as a claim"
	default:
		if !o.Raw() {
			ad.warnOfFSGroup(id, c.Claim, pod, owner)
		}
		ad.warnOfSELinuxLevel(id, c.Claim, pod, o)
		return true, nil
	}
	busy.err = status.Errorf(codes.FailedPrecondition, "claim %s is in use by pod %s on node %s; %s",
		c.Claim, users[len(users)-1].Name, o.PodNode(), why)
	return false, busy
}

// replacedWriter returns the user of a claim that a pod is about to replace in a rollout, if both write
// to the claim. A workload with several replicas, or with a ReadWriteMany claim, expects several writers.
func (ad *admitter) replacedWriter(ctx context.Context, pod *corev1.Pod, c boundClaim, users []*corev1.Pod) (*corev1.Pod, error) {
	by := metav1.GetControllerOf(pod)
	if by == nil || by.Kind != "ReplicaSet" && by.Kind != "DaemonSet" || pvc.Shared(&c.object.Spec) || !pvc.Writes(&pod.Spec, c.Claim) {
		return nil, nil
	}
	for _, user := range users {
		if other := metav1.GetControllerOf(user); other == nil || other.Kind != by.Kind || !pvc.Writes(&user.Spec, c.Claim) {
			continue
		}
		// A workload with one replica has one slot, which both pods would take for an annotated volume.
		own, _, err := ad.slots(ctx, pod, nil)
		if err != nil || len(own) > 1 {
			return nil, err
		}
		slot, err := spec.Owners{API: ad.cfg.API}.Slot(ctx, user, nil)
		if err != nil && !errors.Is(err, spec.ErrOwnerGone) {
			return nil, unavailable("read the owner of pod "+user.Name, err)
		}
		if own[0] == cmp.Or(slot.Name, slot.Workload+"-0") {
			return user, nil
		}
	}
	return nil, nil
}

// warnOfFSGroup reports that a guest's fsGroup differs from the owner's. It is not applied, because
// changing the files would take access away from the pods that are using them.
func (ad *admitter) warnOfFSGroup(id podID, claim string, guest, owner *corev1.Pod) {
	groupOf := func(p *corev1.Pod) *int64 {
		return cmp.Or(p.Spec.SecurityContext, &corev1.PodSecurityContext{}).FSGroup
	}
	if want, has := groupOf(guest), groupOf(owner); want != nil && (has == nil || *has != *want) {
		ad.events.podEvent(id, true, "FSGroupNotApplied", fmt.Sprintf("fsGroup %d is not applied to claim %s, because pod %s "+
			"is using the claim; to apply it, stop all pods of the claim, and start this one first", *want, claim, owner.Name))
	}
}

// warnOfSELinuxLevel reports that the container runtime is about to relabel the owner's replica for a
// guest. A label with categories shows that the runtime does that. The guest is not refused, because
// the plugin cannot tell whether SELinux is only permissive.
func (ad *admitter) warnOfSELinuxLevel(id podID, claim string, guest *corev1.Pod, o *v1alpha1.VolumeObject) {
	if !ad.cfg.SELinux {
		return
	}
	dir, err := ad.disks.openDisk(id.Namespace, o.Status.AssignedDisk, false)
	if err != nil {
		return // publishing the directory reports it
	}
	defer dir.Close()
	own := cmp.Or(cmp.Or(guest.Spec.SecurityContext, &corev1.PodSecurityContext{}).SELinuxOptions, &corev1.SELinuxOptions{}).Level
	categories := func(level string) []string {
		_, list, _ := strings.Cut(level, ":")
		return slices.Sorted(strings.SplitSeq(list, ","))
	}
	if level := dir.SELinuxLevel(); strings.Contains(level, ":c") && !slices.Equal(categories(level), categories(own)) {
		ad.events.podEvent(id, true, "SELinuxLevelDiffers", fmt.Sprintf("pod %s uses claim %s with the SELinux level %s, and loses "+
			"access to it when this pod starts with another; fix: set the Helm value selinuxLevels to true, or give both pods "+
			"the same seLinuxOptions.level, and recreate them", o.Status.OwnerPod, claim, level))
	}
}

// pruneGuests removes from o the given pod and the guests that have ended, and returns the others.
func (ad *admitter) pruneGuests(ctx context.Context, id podID, o *v1alpha1.VolumeObject) (live []*corev1.Pod, _ error) {
	var kept []v1alpha1.Guest
	for _, g := range o.Status.Guests {
		if g.UID == id.UID {
			continue
		}
		if pod, err := livePod(ctx, ad.cfg.API, podID{o.Namespace, g.Pod, g.UID}); err != nil {
			return nil, err
		} else if pod != nil {
			kept, live = append(kept, g), append(live, pod)
		}
	}
	o.Status.Guests = kept
	return live, nil
}

// recordGuest adds a pod to the guests of a Volume, which keeps other nodes from taking the Volume.
func (ad *admitter) recordGuest(ctx context.Context, id podID, o *v1alpha1.VolumeObject) error {
	o.Status.Guests = append(o.Status.Guests, v1alpha1.Guest{Pod: id.Name, UID: id.UID})
	volume.Store(o, o.Volume(), time.Now())
	_, err := ad.cfg.API.UpdateVolume(ctx, o)
	return err
}

// holderOf returns the pod that has been granted a claim's Volume as its owner, or nil. Several pods
// qualify while an earlier owner awaits its unpublish call; the latest one counts.
func (t *podTable) holderOf(namespace, name string) (latest *pod) {
	var since time.Time
	for _, p := range t.allPods() {
		v, ok := p.admission.Load().byName(name)
		if ok && p.id.Namespace == namespace && v.Claim.PV != "" && !v.Claim.Guest && !v.Claim.Since.Before(since) {
			latest, since = p, v.Claim.Since
		}
	}
	return latest
}

// overtaken reports whether the pod that a Volume names as its owner has given way to a guest; see
// overtakeOwner.
func (t *podTable) overtaken(o *v1alpha1.VolumeObject) bool {
	p := t.get(o.Status.OwnerUID)
	if p == nil {
		return false
	}
	v, _ := p.admission.Load().byName(o.Name)
	return v.Claim.Guest && !v.Claim.Retired && p.shareOf(v.Volume).Target == ""
}

// guestsOf returns the pods that have a bind mount of a Volume and could take it over, in the order
// of their admission.
func (t *podTable) guestsOf(namespace, name string) (guests []*pod) {
	since := map[*pod]time.Time{}
	for _, p := range t.allPods() {
		v, ok := p.admission.Load().byName(name)
		if ok && p.id.Namespace == namespace && v.Claim.Guest && !v.Claim.Retired && p.shareOf(v.Volume).Target != "" {
			guests, since[p] = append(guests, p), v.Claim.Since
		}
	}
	slices.SortFunc(guests, func(a, b *pod) int { return since[a].Compare(since[b]) })
	return guests
}

// hasGuests reports whether other pods use one of the volumes that p serves.
func (t *podTable) hasGuests(p *pod) bool {
	_, found := p.admission.Load().find(func(v admitted) bool {
		return v.Claim.PV != "" && t.holderOf(p.id.Namespace, v.Name) == p && len(t.guestsOf(p.id.Namespace, v.Name)) > 0
	})
	return found
}
