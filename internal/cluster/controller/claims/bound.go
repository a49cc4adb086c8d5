package claims

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// reconcileBound takes the next step for a PV whose claim exists.
func (p *pass) reconcileBound(pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
	if c.Spec.VolumeName != pv.Name || c.DeletionTimestamp != nil || p.Namespaces[c.Namespace] == nil {
		return
	}
	handle, err := pvc.Resolve(pv)
	switch o := p.volumeOf(pv); {
	case err != nil:
		p.warn(c, "VolumeRefused", "%v", err)
	case o == nil && handle.Namespace != c.Namespace:
		p.startImport(handle, pv, c)
	case o == nil:
		p.revive(handle, c)
	case o.DeletionTimestamp != nil:
	case o.Labels[pvc.LabelUID] != string(c.UID):
		p.reassign(o, pv, c)
	case volume.ActivityOf(o).Is(volume.Importing):
	case o.Annotations[volume.AnnotationAwaitsClaim] != "":
		o = o.DeepCopy()
		delete(o.Annotations, volume.AnnotationAwaitsClaim)
		p.write(rules.Update, o)
	case lacksImportMark(o, pv):
		p.markImported(o, pv)
	case o.Spec.Sharing == "" && pvc.AccessModeOf(o) != pvc.WriteMode(&c.Spec):
		o = o.DeepCopy()
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, pvc.AnnotationAccessMode, string(pvc.WriteMode(&c.Spec)))
		p.write(rules.Update, o)
	default:
		p.finishImport(o)
		if from, ok := c.Annotations[spec.Domain+"/"+spec.AttrFrom]; ok && from != o.Spec.From {
			outcome := "keeps its data; fix: restore into a new claim, or remove the annotation"
			if o.Status.Phase == v1alpha1.VolumePending {
				outcome = "is not restored from it; fix: delete the claim, which has no data yet, and create it again"
			}
			p.warn(c, "RestoreSkipped", "%s/%s %q applies only when a claim is provisioned, so the claim %s",
				spec.Domain, spec.AttrFrom, from, outcome)
		}
		if of, ok := c.Annotations[v1alpha1.AnnotationStandbyOf]; ok && !volume.ActivityOf(o).Fenced {
			p.warn(c, "StandbyRefused", "%s %q applies only when a claim is provisioned, so this claim is not a standby; fix: "+
				"create a new claim with the annotation", v1alpha1.AnnotationStandbyOf, of)
		}
		if !p.modify(o, pv, c) {
			p.expand(o, pv, c)
		}
	}
}

// assign makes a Volume belong to a claim. The node plugin mounts it only through that claim.
func (p *pass) assign(o *v1alpha1.VolumeObject, c *corev1.PersistentVolumeClaim) {
	o.Spec.Claim, o.Status.Workload = c.Name, ""
	o.Status.NamespaceUID = string(p.Namespaces[c.Namespace].UID)
	metav1.SetMetaDataLabel(&o.ObjectMeta, pvc.LabelUID, string(c.UID))
	volume.Protect(o)
}

// reassign gives a Volume to the claim of a retained or hand-written PV, unless the Volume still
// belongs to another claim.
func (p *pass) reassign(o *v1alpha1.VolumeObject, pv *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
	current := func(other *corev1.PersistentVolume) bool {
		its := p.claimOf(other)
		return its != nil && string(its.UID) == o.Labels[pvc.LabelUID]
	}
	switch imported := p.importOf(o); {
	case imported != nil:
		p.warn(c, "VolumeRefused", "namespace %s has begun to import Volume %s, and would miss new writes; fix: bind "+
			"PersistentVolume %s there again, or delete the copy: kubectl -n %[1]s delete volumes.remora.dev %[2]s",
			imported.Namespace, o.Name, pv.Name)
	case pv.Spec.CSI.VolumeHandle == o.Status.ImportedFrom && lacksImportMark(o, pv) &&
		outdatedImport(o, p.importSource(o.Status.ImportedFrom)):
		p.warn(c, "VolumeRefused", "Volume %s is an outdated copy, because namespace %s has claimed its source since "+
			"the import began; fix: delete the copy, which restarts the import: kubectl -n %s delete volumes.remora.dev %[1]s",
			o.Name, volume.ActivityOf(o).Origin.Namespace, o.Namespace)
	case slices.ContainsFunc(p.naming[pvc.HandleOf(o).String()], current):
		p.warn(c, "VolumeRefused", "PersistentVolume %s names Volume %s, which belongs to claim %s; fix: use that "+
			"claim, and delete this claim and its PersistentVolume", pv.Name, o.Name, o.Spec.Claim)
	case rules.EngineLocal(o):
		p.warn(c, "VolumeRefused", "PersistentVolume %s names Volume %s, whose engine local does not support "+
			"claims; fix: copy the files to a new claim", pv.Name, o.Name)
	default:
		o = o.DeepCopy()
		p.assign(o, c)
		volume.Store(o, o.Volume(), p.Now)
		p.do(rules.Update, o, "VolumeAssigned", "the volume now belongs to claim %s", c.Name)
	}
}

// revive recreates the Volume of a retained PV that has been bound to a new claim. Such a Volume is
// usually gone because its namespace was deleted.
func (p *pass) revive(handle pvc.Handle, c *corev1.PersistentVolumeClaim) {
	if o := p.volumes[handle.Namespace+"/"+handle.Name]; o != nil && volume.IsPlaceholder(o) && o.DeletionTimestamp == nil {
		p.write(rules.Delete, o)
	}
	for _, m := range p.Tombstones {
		t, err := p.Tombstone(m) // package rules reports the error
		if err != nil || t.Purge || pvc.HandleOf(t.Volume) != handle || p.volumes[handle.Namespace+"/"+handle.Name] != nil ||
			t.Volume.Labels[pvc.LabelUID] == string(c.UID) { // the Volume was deleted under this claim, on purpose
			continue
		}
		o := volume.Revived(t.Volume)
		p.assign(o, c)
		p.write(rules.Create, o)
		return
	}
	p.warn(c, "VolumeMissing", "the claim is bound to Volume %s with ID %s, which does not exist, so no pod can "+
		"use the claim; fix: kubectl remora undelete -n %s %[2]s, or delete the claim to start over",
		handle.Name, handle.ID, handle.Namespace)
}
