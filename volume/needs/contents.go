package needs

import (
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/volume/pvc"
)

// AnnotationBeingDeleted is set on a content by Kubernetes' snapshot-controller, once the content's
// VolumeSnapshot is being deleted.
const AnnotationBeingDeleted = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"

// ContentReady reports whether the snapshot of a content has been found in the bucket.
func ContentReady(c *snapv1.VolumeSnapshotContent) bool {
	return c.Status != nil && c.Status.ReadyToUse != nil && *c.Status.ReadyToUse
}

// ContentReleased reports whether a content is being deleted, and no VolumeSnapshot needs it any more.
func ContentReleased(c *snapv1.VolumeSnapshotContent) bool {
	return c.DeletionTimestamp != nil &&
		(c.Spec.VolumeSnapshotRef.UID == "" || metav1.HasAnnotation(c.ObjectMeta, AnnotationBeingDeleted))
}

// HandleOfContent returns the snapshot of a content. Its Class is empty until the volume is frozen.
func HandleOfContent(c *snapv1.VolumeSnapshotContent) (pvc.SnapshotHandle, error) {
	switch {
	case c.Spec.Source.SnapshotHandle != nil:
		return pvc.ParseSnapshotHandle(*c.Spec.Source.SnapshotHandle)
	case c.Status != nil && c.Status.SnapshotHandle != nil:
		return pvc.ParseSnapshotHandle(*c.Status.SnapshotHandle)
	}
	ref := c.Spec.VolumeSnapshotRef
	return pvc.SnapshotHandle{Namespace: ref.Namespace, Name: pvc.ContentPrefix + string(ref.UID)}, nil
}

// addContent adds the snapshot of a VolumeSnapshotContent, and the class in its handle.
func (s *Set) addContent(c *snapv1.VolumeSnapshotContent) {
	h, invalid := HandleOfContent(c) // an invalid handle names no data
	if c.Spec.Driver != pvc.Driver || invalid != nil || ContentReleased(c) {
		return
	}
	ref := c.Spec.VolumeSnapshotRef
	s.addHandle(Dependent{Kind: KindContent, Name: c.Name, VolumeSnapshot: ref.Namespace + "/" + ref.Name}, h, ContentReady(c))
}

func (s *Set) addHandle(by Dependent, h pvc.SnapshotHandle, ready bool) {
	s.Snapshots = append(s.Snapshots, Snapshot{By: by, Namespace: h.Namespace, Class: h.Class, Group: h.Name, Unresolved: true})
	// A content that has never found its snapshot must not keep a wrong URL from being corrected.
	if ready {
		s.Classes = append(s.Classes, Class{By: by, Name: h.Class, Use: UseSnapshot})
	}
}
