package simulation

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

// grantor is the only namespace that hands its volumes over.
const grantor = "shop"

// handOver does what Velero's data mover does. It retains a PersistentVolume, deletes its claim, and binds it
// to a new claim in the other namespace.
func (w *world) handOver() bool {
	old := w.pickBackedClaim()
	o := w.volumeOfClaim(old)
	if o == nil || o.Spec.ReadOnly || o.Status.ImportedFrom != "" || len(w.pvsOf(o)) != 1 || deleting(w.pvsOf(o)[0]) {
		return false
	}
	w.handOverClaim(old, o)
	return true
}

// handOverClaim returns the new claim.
func (w *world) handOverClaim(old *corev1.PersistentVolumeClaim, o *v1alpha1.VolumeObject) *corev1.PersistentVolumeClaim {
	w.removeClaim(old)
	claim := w.newClaim(map[string]string{"shop": "lab", "lab": "shop"}[old.Namespace], *old.Spec.StorageClassName, requestOf(old))
	claim.Spec.VolumeMode = old.Spec.VolumeMode
	claim.Spec.VolumeName = old.Spec.VolumeName
	w.submit(claim, w.promises.expectedIn(o))
	edit(w, w.pvsOf(o)[0], func(pv *corev1.PersistentVolume) {
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID}
	})
	return claim
}

// volumeOfClaim returns the Volume that a claim is bound to or has imported, or nil. claim may be nil.
func (w *world) volumeOfClaim(claim *corev1.PersistentVolumeClaim) *v1alpha1.VolumeObject {
	if h := w.handleOfClaim(claim); h.ID != "" {
		if o := find[*v1alpha1.VolumeObject](w.api.objects, claim.Namespace, h.Name); o != nil && h.Names(o) {
			return o
		}
	}
	return nil
}

// isHandedOver reports whether a Volume's data is, or has been, in the Volume of another namespace.
func (w *world) isHandedOver(h pvc.Handle) bool { return w.promises.imported[h.String()] }

func (w *world) checkImports() error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if from := o.Status.ImportedFrom; from != "" && !strings.HasPrefix(from, grantor+"/") {
			return fmt.Errorf("Volume %s of namespace %s has imported %s", o.Name, o.Namespace, from)
		}
	}
	return nil
}

// noteImport is called for each version of a Volume.
func (w *world) noteImport(o *v1alpha1.VolumeObject) {
	if from := o.Status.ImportedFrom; from != "" && !o.AwaitsSource() && !w.promises.imported[from] {
		w.promises.imported[from] = true
		w.count("outcome: a volume is imported")
	}
}
