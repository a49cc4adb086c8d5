package simulation

import (
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// annotationClass names the class of a pod's annotated volume.
const annotationClass = annotatedVolume + "." + spec.Domain + "/" + spec.AttrClass

// mount is a pod that the node plugin has admitted.
type mount struct {
	open  bool   // the application can use the volume
	lost  bool   // its raw device has failed for good
	class string // through which the sidecar stores snapshots
}

// runKubelet starts and stops the pods of the node.
func (n *node) runKubelet() {
	w, present := n.w, map[types.UID]bool{}
	for pod := range each[*corev1.Pod](w.api.objects) {
		if pod.Spec.NodeName != n.name {
			continue
		}
		if deleting(pod) {
			w.commit(pod, true)
			continue
		}
		present[pod.UID] = true
		delete(w.rollback.clients, pod.UID)
		if running := pod.Namespace == system || n.startPod(pod); running != (pod.Status.Phase == corev1.PodRunning) {
			edit(w, pod, func(pod *corev1.Pod) { setRunning(pod, running) })
		}
	}
	maps.DeleteFunc(n.mounts, func(pod types.UID, _ *mount) bool { return !present[pod] })
}

// startPod takes the next steps in starting a pod, and reports whether its volume is mounted.
func (n *node) startPod(pod *corev1.Pod) bool {
	o, m := n.w.volumeOfPod(pod), n.mounts[pod.UID]
	if n.w.losesDevice(o, m) {
		return false
	} else if m != nil && m.open && (o == nil || o.Spec.ReadOnly || o.Status.OwnerUID == string(pod.UID)) {
		return true
	}
	if o = n.admit(pod, o); o == nil {
		delete(n.mounts, pod.UID)
		return false
	}
	if m == nil {
		m = &mount{class: o.Spec.Class}
		if claimOf(&pod.Spec) == "" {
			m.class = spec.BucketUsesOf(pod)[annotatedVolume].Class
		}
		n.mounts[pod.UID] = m
		n.w.promises.noteUse(o.ID(), m.class)
	}
	switch owner := n.mounts[types.UID(o.Status.OwnerUID)]; {
	case o.Spec.ReadOnly:
		m.open = n.openSnapshot(pod, o)
	case o.Shared() || o.Status.Remote && owner == m:
		m.open = m.open || n.openRemote(pod, o)
	case owner != m:
		if !m.open && owner != nil && owner.open {
			m.open = true
			n.w.count("outcome: a pod shares a volume")
		}
	default:
		m.open = n.openVolume(pod, n.observe(o))
	}
	return m.open
}

// admit makes a pod the owner or a guest of its Volume, and returns that. It returns nil if the
// node plugin refuses the pod. o is nil if the Volume does not exist.
func (n *node) admit(pod *corev1.Pod, o *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	w, self := n.w, v1alpha1.Guest{Pod: pod.Name, UID: string(pod.UID)}
	claim := w.claim(pod.Namespace, claimOf(&pod.Spec))
	if o == nil && claimOf(&pod.Spec) == "" && w.class(pod.Annotations[annotationClass]) != nil {
		return n.createVolume(pod)
	}
	switch {
	case o == nil:
		return nil
	case n.mounts[pod.UID] != nil && o.Status.OwnerUID == self.UID:
		return o
	case claim != nil && (o.Labels[pvc.LabelUID] != string(claim.UID) || w.class(o.Spec.Class) == nil),
		volume.ActivityOf(o).AdmitPod(self.UID).Verdict != volume.Admit:
		return nil
	case deleting(o) && n.mounts[pod.UID] == nil:
		if claim != nil {
			n.warn(pod, "FailedMount", fmt.Errorf("volume %q: Volume %s is being deleted", claim.Spec.VolumeName, o.Name))
		}
		return nil
	case o.Spec.ReadOnly:
		return o
	case !volume.Granted(o, n.name):
		w.count("effect: a pod waits for its node's grant")
		return nil
	case o.Shared():
		return n.admitClient(pod, o)
	}
	if only := volume.Bound(new(o.Volume())); only != "" && only != n.name && !w.mayBeRemote(o) || volume.FinishingDiskChange(new(o.Volume()), n.name) {
		return nil
	}
	others := slices.DeleteFunc(w.usersOf(o), func(user *corev1.Pod) bool { return user.UID == pod.UID })
	isGuest := slices.Contains(o.Status.Guests, self)
	switch {
	case len(others) > 0 && o.PodNode() != n.name:
		return nil
	case len(others) == 0 || o.Status.OwnerUID == self.UID || isGuest && string(others[0].UID) != o.Status.OwnerUID:
		return edit(w, o, func(o *v1alpha1.VolumeObject) {
			o.Status.Guests = slices.DeleteFunc(o.Status.Guests, func(g v1alpha1.Guest) bool { return g == self })
			n.claimVolume(pod, o)
		})
	case isGuest:
		return o
	}
	return edit(w, o, func(o *v1alpha1.VolumeObject) {
		o.Status.Guests = append(o.Status.Guests, self)
		volume.Store(o, o.Volume(), n.now())
	})
}

func (n *node) claimVolume(pod *corev1.Pod, o *v1alpha1.VolumeObject) {
	v := new(o.Volume()).Clone()
	if by := (volume.Owner{Pod: pod.Name, UID: string(pod.UID), Node: n.name}); n.mountsRemotely(pod, o) {
		volume.AcquireRemotely(&v, by, ownerSettings)
	} else {
		volume.Acquire(&v, by, "disk-0", volume.Dispensable(o, n.name, n.w.nodeObject))
		volume.AdvanceEpoch(&v, volume.Grant)
	}
	volume.Store(o, v, n.now())
}

// createVolume creates the Volume of an annotated pod.
func (n *node) createVolume(pod *corev1.Pod) *v1alpha1.VolumeObject {
	o := volume.NewObject(pod.Namespace, annotatedVolume+"-"+pod.Name, pod.Annotations[annotationClass], gibibyte, 3)
	metav1.SetMetaDataLabel(&o.ObjectMeta, spec.Domain+"/volume", annotatedVolume)
	o.Status.Replicas, o.Status.Workload = o.Spec.Replicas, "StatefulSet/"+pod.OwnerReferences[0].Name
	n.claimVolume(pod, o)
	n.w.create(o)
	return o
}

// openVolume takes the next steps of the owner's sidecar, and reports whether it has mounted the
// volume.
func (n *node) openVolume(pod *corev1.Pod, r *record) bool {
	if err := n.loadKey(r, r.object.Status.Phase == v1alpha1.VolumePending); err != nil {
		n.warn(pod, "KeyUnavailable", err)
		return false
	}
	switch v := r.object.Volume(); {
	case v.Phase != v1alpha1.VolumePending || volume.HasMember(&v, n.name):
	case r.object.Spec.From != "":
		if err := n.restore(r); err != nil {
			n.warn(pod, health.ReasonRestoreFailed, err)
		}
	case volume.WantedOn(&v, n.name):
		n.addReplica(r, &replica{filled: true}, sealKeys(r.key, v.Namespace).ID())
	}
	w, o := n.w, r.object
	served := func(m v1alpha1.Member) bool { return m.Node == n.name && w.running(o, m) != nil }
	g := w.groupOf(o)
	if o.Status.Phase == v1alpha1.VolumePending || !slices.ContainsFunc(o.Status.Members, served) ||
		!w.commitState(o, state{g.version, max(o.Status.Epoch, g.epoch) + 1}) {
		return false
	}
	if o.Status.Phase == v1alpha1.VolumeBootstrapping {
		n.modify(r, func(v *v1alpha1.Volume) { v.Phase = v1alpha1.VolumeReady })
		n.w.groupOf(o).changedAt = time.Now() // guards protect a volume only from now on
	}
	w.checkMount(pod, o, g.version)
	if w.chance(70) {
		w.write(pod, o)
	}
	return true
}

// openSnapshot serves a ReadOnlyMany claim, and reports whether it has mounted it.
func (n *node) openSnapshot(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	_, s, err := n.findSource(o)
	if err != nil {
		n.warn(pod, health.ReasonRestoreFailed, err)
		return false
	}
	n.w.checkMount(pod, o, s.version)
	return true
}

// cloneReplica creates the first replica of a clone without a bucket, if that is this keeper's
// task.
func (n *node) cloneReplica(r *record) {
	o := r.object
	_, cloneOf := volume.KeeperOn(o, n.name, "")
	task, _ := volume.TaskOf(new(o.Volume()), cloneOf)
	if task.Kind != volume.CloneReplica || o.Status.Phase != v1alpha1.VolumePending {
		return
	}
	source := find[*v1alpha1.VolumeObject](n.w.api.objects, o.Namespace, task.Source)
	_, err := n.freezable(source)
	if err == nil {
		err = n.loadKey(r, true)
	}
	if err == nil && n.w.groupOf(source).reverting != "" {
		err = cachefs.ErrReverting
	}
	if err == nil && source.Spec.Size > o.Spec.Size {
		err = fmt.Errorf("the source has grown to %d bytes", source.Spec.Size)
	}
	if err != nil {
		n.warn(o, "CloneFailed", err)
	} else if n.hasCopied(r) {
		n.w.count("outcome: a replica is cloned")
		if volume.ActivityOf(source).Is(volume.Superseded) {
			n.w.count("outcome: a superseded volume is cloned")
		}
		n.addReplica(r, &replica{filled: true, state: n.w.groupOf(source).state}, sealKeys(r.key, o.Namespace).ID())
	}
}

// hasCopied begins a restore or a clone, and reports whether enough time has passed since then.
func (n *node) hasCopied(r *record) bool {
	if r.copiedAt.IsZero() {
		r.copiedAt = n.w.sometime()
	}
	return n.w.isDue(r.copiedAt)
}

// sometime returns when a transfer ends. Most are quick, and some outlast many steps.
func (w *world) sometime() time.Time {
	return time.Now().Add(w.between(0, oneOf(w, 0, 0, 20*time.Second, 5*time.Minute)))
}

// isDue reports whether a transfer has ended. All of them end with the faults.
func (w *world) isDue(at time.Time) bool { return w.calm || !time.Now().Before(at) }
