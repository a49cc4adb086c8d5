package simulation

import (
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/volume/pvc"
)

const (
	snapshotProtection     = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection"
	contentProtection      = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
	annotationBeingDeleted = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"
)

// runSnapshotter does the work of Kubernetes' snapshot-controller. The class of a VolumeSnapshot is
// the name of its deletion policy.
func (w *world) runSnapshotter() {
	for s := range each[*snapv1.VolumeSnapshot](w.api.objects) {
		switch content := w.contentOf(s); {
		case deleting(s):
			w.deleteVolumeSnapshot(s, content)
		case content == nil && s.Status == nil && s.Spec.Source.PersistentVolumeClaimName != nil:
			w.createContent(s)
		case content != nil && s.Status == nil:
			edit(w, content, func(c *snapv1.VolumeSnapshotContent) { c.Spec.VolumeSnapshotRef.UID = s.UID })
			edit(w, s, func(s *snapv1.VolumeSnapshot) {
				s.Status = &snapv1.VolumeSnapshotStatus{BoundVolumeSnapshotContentName: &content.Name}
			})
		}
	}
}

func (w *world) contentOf(s *snapv1.VolumeSnapshot) *snapv1.VolumeSnapshotContent {
	name := pvc.ContentPrefix + string(s.UID)
	if given := s.Spec.Source.VolumeSnapshotContentName; given != nil {
		name = *given
	}
	return find[*snapv1.VolumeSnapshotContent](w.api.objects, "", name)
}

func (w *world) createContent(s *snapv1.VolumeSnapshot) {
	h := w.handleOfClaim(w.claim(s.Namespace, *s.Spec.Source.PersistentVolumeClaimName))
	if h.ID == "" {
		return
	}
	c := newContent(pvc.ContentPrefix+string(s.UID), s, snapv1.DeletionPolicy(*s.Spec.VolumeSnapshotClassName))
	c.Spec.VolumeSnapshotRef.UID, c.Spec.Source.VolumeHandle = s.UID, new(h.String())
	w.create(c)
	edit(w, s, func(s *snapv1.VolumeSnapshot) {
		s.Status = &snapv1.VolumeSnapshotStatus{BoundVolumeSnapshotContentName: &c.Name}
	})
}

func newContent(name string, of *snapv1.VolumeSnapshot, policy snapv1.DeletionPolicy) *snapv1.VolumeSnapshotContent {
	return &snapv1.VolumeSnapshotContent{Name: name, Finalizers: []string{contentProtection},
		Spec: snapv1.VolumeSnapshotContentSpec{Driver: pvc.Driver, DeletionPolicy: policy,
			VolumeSnapshotRef: corev1.ObjectReference{Namespace: of.Namespace, Name: of.Name}}}
}

// deleteVolumeSnapshot waits for the claims that are being restored from a VolumeSnapshot, and then
// applies the deletion policy. content may be nil.
func (w *world) deleteVolumeSnapshot(s *snapv1.VolumeSnapshot, content *snapv1.VolumeSnapshotContent) {
	restoring := func(c *corev1.PersistentVolumeClaim) bool {
		return c.Namespace == s.Namespace && c.Spec.DataSource != nil && c.Spec.DataSource.Name == s.Name &&
			c.Spec.VolumeName == ""
	}
	if len(where(w.api.objects, restoring)) > 0 {
		return
	}
	if content != nil && !metav1.HasAnnotation(content.ObjectMeta, annotationBeingDeleted) {
		edit(w, content, func(c *snapv1.VolumeSnapshotContent) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, annotationBeingDeleted, "yes")
		})
	}
	if content != nil && content.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
		w.remove(content)
		return
	}
	edit(w, s, func(s *snapv1.VolumeSnapshot) { s.Finalizers = nil })
}

func contentReady(c *snapv1.VolumeSnapshotContent) bool {
	return c != nil && c.Status != nil && c.Status.ReadyToUse != nil && *c.Status.ReadyToUse
}

// handleOf returns the snapshot that a content names, or the zero handle.
func handleOf(c *snapv1.VolumeSnapshotContent) (h pvc.SnapshotHandle) {
	text := c.Spec.Source.SnapshotHandle
	if text == nil && c.Status != nil {
		text = c.Status.SnapshotHandle
	}
	if text != nil {
		h, _ = pvc.ParseSnapshotHandle(*text)
	}
	return h
}
