package claims

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/pvc"
)

// reclaim takes the next step for a PV without a claim. Only the phase Released, which Kubernetes
// sets, shows that the claim was deleted; its absence from the cache does not.
func (p *pass) reclaim(pv *corev1.PersistentVolume) {
	deletes := pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete && pv.Spec.ClaimRef != nil
	released := pv.Status.Phase == corev1.VolumeReleased
	if deletes && released && !p.deleteVolume(pv) {
		return
	}
	switch {
	case pv.DeletionTimestamp == nil:
		if deletes && released {
			p.write(rules.Delete, pv)
		}
	case deletes && pv.Status.Phase == corev1.VolumeBound: // about to be released
	case slices.Contains(pv.Finalizers, pvc.Finalizer):
		pv = pv.DeepCopy()
		pv.Finalizers = slices.DeleteFunc(pv.Finalizers, func(f string) bool { return f == pvc.Finalizer })
		p.write(rules.Update, pv)
	}
}

// deleteVolume deletes the Volume of a released PV, and reports whether nothing is left to do. It
// keeps a Volume that belongs to another claim, or that another PV names.
func (p *pass) deleteVolume(pv *corev1.PersistentVolume) (done bool) {
	o := p.volumeOf(pv)
	if o != nil && o.Labels[pvc.LabelUID] != string(pv.Spec.ClaimRef.UID) {
		return true
	} else if o == nil {
		o = p.leftBehindBy(pv)
	}
	if o == nil || len(p.naming[pvc.HandleOf(o).String()]) > 1 {
		return true
	}
	if o.DeletionTimestamp == nil {
		p.do(rules.Delete, o, "VolumeReclaimed", "deleting the volume because claim %s was deleted, and the "+
			"reclaim policy of PersistentVolume %s is Delete", o.Spec.Claim, pv.Name)
	}
	return false
}

// leftBehindBy returns the Volume that was provisioned with a PV, if the PV was later bound to a claim
// in another namespace, which cannot use it, and its first claim is gone. A populator does that to
// clone across namespaces.
func (p *pass) leftBehindBy(pv *corev1.PersistentVolume) *v1alpha1.VolumeObject {
	h, err := pvc.ParseHandle(pv.Spec.CSI.VolumeHandle)
	o := p.volumes[h.Namespace+"/"+h.Name]
	if err != nil || o == nil || o.ID() != h.ID || o.Name != pv.Name || o.Name != "pvc-"+o.Labels[pvc.LabelUID] ||
		p.claims[o.Namespace+"/"+o.Spec.Claim] != nil || p.InUse(o) {
		return nil
	}
	return o
}
