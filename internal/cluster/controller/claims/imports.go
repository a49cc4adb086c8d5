package claims

import (
	"cmp"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// A Volume cannot leave its namespace, which is part of its encryption, its directories and its place in
// the bucket. If its PV is bound to a claim elsewhere, as Velero's data mover does, the claim gets a Volume
// of the same name with a copy of the data. The source is deleted once that copy is pinned.

// annotationBoundByController is set on a PV by Kubernetes if nobody has reserved the PV for its claim.
const annotationBoundByController = "pv.kubernetes.io/bound-by-controller"

// annotationImportedAs on a PV is the handle of the Volume that has imported its data. The source is
// outdated from then on, so the PV is never imported again, even if someone undeletes the source.
const annotationImportedAs = v1alpha1.Group + "/imported-as"

// labelSourceClaim on an imported Volume is the UID of its source's last claim when the import began. Unlike an
// annotation, a label survives undeletion.
const labelSourceClaim = v1alpha1.Group + "/source-claim-uid"

// labelDataMover is the key of the selector with which Velero keeps a claim from being provisioned.
const labelDataMover = "velero.io/dynamic-pv-restore"

func awaitsDataMover(c *corev1.PersistentVolumeClaim) bool {
	return c.Spec.Selector != nil && c.Spec.Selector.MatchLabels[labelDataMover] != ""
}

// filledByDataMover reports whether c is the data mover's temporary claim, which has the labels of the
// restored one.
func filledByDataMover(c *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOfNoCopy(c)
	return owner != nil && owner.Kind == "DataDownload" && strings.HasPrefix(owner.APIVersion, "velero.io/")
}

// startImport creates the Volume for a claim whose PV has the handle h of another namespace.
func (p *pass) startImport(h pvc.Handle, pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
	from := p.importSource(h.String())
	if imported, ok := p.earlierImport(h, pv, c.Namespace); ok && imported.Namespace == c.Namespace {
		p.revive(imported, c)
	} else if ok {
		p.warn(c, "VolumeRefused", "namespace %s has imported PersistentVolume %s, which is possible only once; "+
			"fix: bind it to a claim there, and clone that claim", imported.Namespace, pv.Name)
	} else if err := p.checkImport(h, from, pv, c); err != nil {
		p.warn(c, "VolumeRefused", "PersistentVolume %s names Volume %s of namespace %s: %v", pv.Name, h.Name, h.Namespace, err)
	} else if p.admit(c, h.Name, from.Spec.Size, "VolumeRefused") {
		settings := spec.Volume{Class: from.Spec.Class, Size: from.Spec.Size, Replicas: max(from.Spec.Replicas, 1), FSType: from.Spec.FS}
		o := p.newVolume(c, settings, v1alpha1.SourceStatus{Kind: v1alpha1.SourceVolume, Namespace: h.Namespace, Name: h.Name}, from.Spec.KeepFor)
		o.Name, o.Spec.Sharing, o.Status.ImportedFrom = h.Name, from.Spec.Sharing, h.String()
		metav1.SetMetaDataLabel(&o.ObjectMeta, labelSourceClaim, volume.LastClaimUID(from))
		p.write(rules.Create, o)
	}
}

// importSource returns the Volume that has a handle as its own, or nil.
func (p *pass) importSource(handle string) *v1alpha1.VolumeObject {
	h, err := pvc.ParseHandle(handle)
	if from := p.volumes[h.Namespace+"/"+h.Name]; err == nil && from != nil && from.ID() == h.ID {
		return from
	}
	return nil
}

// recoverableSource is like importSource, but also finds a Volume that can be undeleted.
func (p *pass) recoverableSource(handle string) *v1alpha1.VolumeObject {
	if from := p.importSource(handle); from != nil {
		return from
	}
	for _, m := range p.Tombstones {
		t, err := p.Tombstone(m) // package rules reports the error
		if err == nil && !t.Purge && pvc.HandleOf(t.Volume).String() == handle {
			return t.Volume
		}
	}
	return nil
}

// outdatedImport reports whether the source of an imported Volume has had another claim since the
// import began, and so may have newer data. That is possible while the imported Volume is deleted.
// The source may be nil.
func outdatedImport(o, source *v1alpha1.VolumeObject) bool {
	then, recorded := o.Labels[labelSourceClaim]
	return recorded && source != nil && volume.LastClaimUID(source) != "" && volume.LastClaimUID(source) != then
}

// earlierImport returns the Volume that has received the data of a PV with the handle h, if any has. That
// Volume may have been deleted before the PV was annotated.
func (p *pass) earlierImport(h pvc.Handle, pv *corev1.PersistentVolume, namespace string) (pvc.Handle, bool) {
	if imported, err := pvc.ParseHandle(pv.Annotations[annotationImportedAs]); err == nil {
		return imported, true
	}
	for _, m := range p.Tombstones {
		t, err := p.Tombstone(m) // package rules reports the error
		if err == nil && t.Volume.Namespace == namespace && h.Names(t.Volume) && !lacksData(t.Volume) &&
			!outdatedImport(t.Volume, p.recoverableSource(h.String())) {
			return pvc.HandleOf(t.Volume), true
		}
	}
	return pvc.Handle{}, false
}

// lacksImportMark reports whether a PV still needs annotationImportedAs for its Volume.
func lacksImportMark(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume) bool {
	return o.Status.ImportedFrom != "" && pv.Annotations[annotationImportedAs] != pvc.HandleOf(o).String()
}

func (p *pass) markImported(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume) {
	pv = pv.DeepCopy()
	metav1.SetMetaDataAnnotation(&pv.ObjectMeta, annotationImportedAs, pvc.HandleOf(o).String())
	p.write(rules.Update, pv)
}

// checkImport returns why a claim cannot import a Volume, which is nil if it does not exist.
func (p *pass) checkImport(h pvc.Handle, from *v1alpha1.VolumeObject, pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) error {
	if err := pvc.CheckHandOver(h.Namespace, p.Namespaces[h.Namespace], c.Namespace); err != nil {
		return err
	}
	switch {
	case metav1.HasAnnotation(pv.ObjectMeta, annotationBoundByController):
		return fmt.Errorf("no administrator has chosen this claim for it; fix: if the claim may have the data, remove the "+
			"annotation %s from the PersistentVolume", annotationBoundByController)
	case from == nil || from.DeletionTimestamp != nil || from.Status.HandedOverTo != "":
		return fmt.Errorf("that Volume was deleted or handed over; fix: kubectl remora undelete -n %s %s", h.Namespace, h.ID)
	case p.hasClaim(from) || p.InUse(from) || len(p.naming[h.String()]) > 1:
		return fmt.Errorf("it still has a pod, a claim or another PersistentVolume; fix: set the reclaim "+
			"policy of each PersistentVolume that names it to Retain, and then delete claim %s/%s", h.Namespace, from.Spec.Claim)
	case from.Spec.ReadOnly || p.volumes[c.Namespace+"/"+h.Name] != nil:
		return fmt.Errorf("it has no data of its own, or namespace %s has a Volume of that name; fix: clone a claim instead", c.Namespace)
	case p.Classes[from.Spec.Class].Bucket.URL == "":
		return fmt.Errorf("its data is copied through a bucket, and class %s has none; fix: add spec.bucket to the class", from.Spec.Class)
	case !p.optedIn(c.Namespace):
		return fmt.Errorf("this namespace has not opted in; fix: kubectl label namespace %s %s/injection=enabled", c.Namespace, spec.Domain)
	}
	class := p.VolumeClasses[from.Spec.Class]
	return cmp.Or(volume.ActivityOf(from).Admit(volume.ToHandOver).Err(), class.CheckNamespace(c.Namespace))
}

// hasClaim reports whether the claim that a Volume belongs to exists.
func (p *pass) hasClaim(o *v1alpha1.VolumeObject) bool {
	c := p.claims[o.Namespace+"/"+o.Spec.Claim]
	return c != nil && string(c.UID) == o.Labels[pvc.LabelUID]
}

// finishImport takes the next step in deleting the source of an imported Volume that has its data. It
// spares a source that someone has undeleted or claimed.
func (p *pass) finishImport(o *v1alpha1.VolumeObject) {
	switch from := p.importSource(o.Status.ImportedFrom); {
	case lacksData(o) || from == nil || from.DeletionTimestamp != nil || outdatedImport(o, from):
	case volume.IsRevived(from) || p.hasClaim(from) || p.InUse(from) || len(p.naming[o.Status.ImportedFrom]) > 1:
	case from.Status.HandedOverTo == "":
		from = from.DeepCopy()
		from.Status.HandedOverTo = o.Namespace
		p.write(rules.Update, from)
	default:
		p.do(rules.Delete, from, "VolumeReclaimed", "deleting the volume because namespace %s has imported it", o.Namespace)
	}
}

// importOf returns the Volume that is to replace o in another namespace, or nil. An undeleted source
// is kept, and can be claimed again once it has been copied.
func (p *pass) importOf(o *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	handle := pvc.HandleOf(o).String()
	for _, other := range p.Volumes {
		if other.Status.ImportedFrom == handle && (lacksData(other) || !volume.IsRevived(o)) {
			return other
		}
	}
	return nil
}
