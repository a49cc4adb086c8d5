package needs

import (
	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/volume/pvc"
)

// Annotations that Kubernetes' snapshot-controller sets.
const (
	// AnnotationGroupBeingDeleted is AnnotationBeingDeleted for the content of a VolumeGroupSnapshot.
	AnnotationGroupBeingDeleted = "groupsnapshot.storage.kubernetes.io/volumegroupsnapshot-being-deleted"
	// AnnotationGroupMember marks the VolumeSnapshotContent of a member of a VolumeGroupSnapshot.
	AnnotationGroupMember = "groupsnapshot.storage.k8s.io/volumeGroupSnapshotHandle"
)

// GroupContentReady reports whether the snapshot of a group content has been found in the bucket.
func GroupContentReady(c *groupv1.VolumeGroupSnapshotContent) bool {
	return c.Status != nil && c.Status.ReadyToUse != nil && *c.Status.ReadyToUse
}

// GroupContentReleased reports whether a group content is being deleted, and no VolumeGroupSnapshot needs
// it any more.
func GroupContentReleased(c *groupv1.VolumeGroupSnapshotContent) bool {
	return c.DeletionTimestamp != nil &&
		(c.Spec.VolumeGroupSnapshotRef.UID == "" || metav1.HasAnnotation(c.ObjectMeta, AnnotationGroupBeingDeleted))
}

// HandleOfGroupContent returns the snapshot of a group content. Its Class is empty until the volumes are
// frozen.
func HandleOfGroupContent(c *groupv1.VolumeGroupSnapshotContent) (pvc.SnapshotHandle, error) {
	switch {
	case c.Spec.Source.GroupSnapshotHandles != nil:
		return pvc.ParseSnapshotHandle(c.Spec.Source.GroupSnapshotHandles.VolumeGroupSnapshotHandle)
	case c.Status != nil && c.Status.VolumeGroupSnapshotHandle != nil:
		return pvc.ParseSnapshotHandle(*c.Status.VolumeGroupSnapshotHandle)
	}
	ref := c.Spec.VolumeGroupSnapshotRef
	return pvc.SnapshotHandle{Namespace: ref.Namespace, Name: pvc.GroupContentPrefix + string(ref.UID)}, nil
}

func (s *Set) addGroupContent(c *groupv1.VolumeGroupSnapshotContent) {
	h, invalid := HandleOfGroupContent(c) // an invalid handle names no data
	if c.Spec.Driver != pvc.Driver || invalid != nil || GroupContentReleased(c) {
		return
	}
	ref := c.Spec.VolumeGroupSnapshotRef
	s.addHandle(Dependent{Kind: KindGroupContent, Name: c.Name, VolumeSnapshot: ref.Namespace + "/" + ref.Name}, h, GroupContentReady(c))
}
