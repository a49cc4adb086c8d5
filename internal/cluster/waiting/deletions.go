package waiting

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/pvc"
)

// deletions reports the objects that Remora keeps from being deleted, and then their namespaces.
func (d *diagnosis) deletions() {
	for _, o := range d.Volumes {
		if d.held(o) {
			d.reportHeld("volume", o, o.Namespace, d.heldVolume(o))
		}
	}
	for _, pv := range d.PVs {
		d.reportHeld("persistentvolume", pv, "", d.heldPV(pv))
	}
	for _, o := range d.Snapshots {
		d.reportHeld("snapshot", o, o.Namespace, d.heldSnapshot(o))
	}
	for _, c := range d.Contents {
		d.reportHeld("volumesnapshotcontent", c, c.Spec.VolumeSnapshotRef.Namespace, d.heldContent(c))
	}
	for _, name := range slices.Sorted(maps.Keys(d.heldIn)) {
		namespace, held := d.Namespaces[name], d.heldIn[name]
		if namespace != nil && namespace.DeletionTimestamp != nil {
			d.reportHeld("namespace", namespace, "",
				warns(held[0].Fix, "%d object(s) are left, such as %s", len(held), held[0].About))
		}
	}
}

// reportHeld reports a deletion that is held up, and with it that of a namespace.
func (d *diagnosis) reportHeld(kind string, o metav1.Object, namespace string, c *cause) {
	if c == nil {
		return
	}
	c = c.prefixed("its deletion waits: ")
	c.level = finding.Warns
	d.report(about(kind, o), c)
	if namespace != "" {
		d.heldIn[namespace] = append(d.heldIn[namespace], d.findings[len(d.findings)-1])
	}
}

// overdue reports whether an object was deleted more than Grace ago.
func (d *diagnosis) overdue(o metav1.Object) bool {
	return o.GetDeletionTimestamp() != nil && d.age(*o.GetDeletionTimestamp()) >= Grace
}

// held reports whether a deletion is overdue, and the object has one of Remora's finalizers.
func (d *diagnosis) held(o metav1.Object) bool {
	ours := func(finalizer string) bool { return finalizer == v1alpha1.FinalizerData || finalizer == pvc.Finalizer }
	return d.overdue(o) && slices.ContainsFunc(o.GetFinalizers(), ours)
}

// stalled explains a deletion in which the controller has the next step.
func (d *diagnosis) stalled(o metav1.Object) *cause {
	if c := d.noController(); c != nil {
		return c
	}
	return warns(d.controllerLog(o.GetName()), "the controller has not released it, and no cause is recorded")
}

func (d *diagnosis) heldVolume(o *v1alpha1.VolumeObject) *cause {
	if users := d.usersOf(o); len(users) > 0 {
		pod := users[0]
		fix := fmt.Sprintf("stop the pod and its workload; to keep the data, then run: kubectl remora undelete -n %s %s",
			o.Namespace, o.Name)
		if pod.DeletionTimestamp != nil {
			fix = fmt.Sprintf("see why the pod does not stop: kubectl -n %s describe pod %s", pod.Namespace, pod.Name)
		}
		return warns(fix, "pod %s on node %s still uses it", pod.Name, pod.Spec.NodeName)
	}
	if c := d.noController(); c != nil {
		c.fix += fmt.Sprintf("; or remove the finalizer, which deletes no data: kubectl -n %s patch volumes.remora.dev %s "+
			`--type=merge -p '{"metadata":{"finalizers":null}}'`, o.Namespace, o.Name)
		return c
	}
	if keys := d.Namespaces[v1alpha1.KeysNamespace]; keys != nil && keys.DeletionTimestamp != nil {
		return warns("back up the Secrets that are left there; the controller recreates the namespace once it is gone",
			"its tombstone cannot be written, because namespace %s is being deleted", v1alpha1.KeysNamespace)
	}
	return d.stalled(o)
}

// heldPV explains a PersistentVolume that was deleted, or that its reclaim policy should delete.
func (d *diagnosis) heldPV(pv *corev1.PersistentVolume) *cause {
	released := pv.Status.Phase == corev1.VolumeReleased &&
		pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
	since := cmp.Or(pv.Status.LastPhaseTransitionTime, &pv.CreationTimestamp)
	if !d.held(pv) && (!released || d.age(*since) < Grace) {
		return nil
	}
	if ref := pv.Spec.ClaimRef; ref != nil {
		if claim := d.claims[ref.Namespace+"/"+ref.Name]; claim != nil && claim.UID == ref.UID {
			return warns(fmt.Sprintf("nothing is deleted while the claim exists; to keep the data afterward, set "+
				"persistentVolumeReclaimPolicy of %s to Retain", pv.Name), "it is bound to claim %s", nameOf(claim))
		}
	}
	if o := d.volumeOf(pv); released && o != nil && len(d.usersOf(o)) > 0 {
		return d.heldVolume(o).prefixed("Volume %s is deleted first, and ", nameOf(o))
	}
	return d.stalled(pv)
}

// heldSnapshot explains a Snapshot whose data should be deleted.
func (d *diagnosis) heldSnapshot(o *v1alpha1.Snapshot) *cause {
	if o.Annotations[v1alpha1.AnnotationDeleteData] != "true" {
		return nil
	}
	if o.Status.Reason == v1alpha1.SnapshotDeletionPending {
		why := strings.TrimPrefix(o.Status.Message, "deletion is pending: ")
		return fromMessage(finding.Warns, why, fmt.Sprintf("correct the error; or, to keep the data: kubectl -n %s annotate "+
			"snapshots.remora.dev %s %s-", o.Namespace, o.Name, v1alpha1.AnnotationDeleteData))
	}
	return d.noController() // the time of the request is not recorded, so there is no fallback
}

// heldContent explains a VolumeSnapshotContent. Its VolumeSnapshot stays for as long.
func (d *diagnosis) heldContent(c *snapv1.VolumeSnapshotContent) *cause {
	const (
		finalizer    = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
		beingDeleted = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"
	)
	if c.Spec.Driver != pvc.Driver || !d.overdue(c) || !slices.Contains(c.Finalizers, finalizer) {
		return nil
	}
	ref := c.Spec.VolumeSnapshotRef
	if ref.UID != "" && !metav1.HasAnnotation(c.ObjectMeta, beingDeleted) {
		return warns("nothing is deleted while the VolumeSnapshot exists; to keep the data afterward, "+
			"set deletionPolicy: Retain in "+c.Name, "it is bound to VolumeSnapshot %s/%s", ref.Namespace, ref.Name)
	}
	if s := c.Status; s != nil && s.Error != nil && s.Error.Message != nil && d.noController() == nil {
		return fromMessage(finding.Warns, *s.Error.Message, "correct the error; the deletion is retried automatically")
	}
	return d.stalled(c)
}
