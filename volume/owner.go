package volume

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Grant is the number of epochs that are reserved for a pod at once, so that its sidecar can
// restart while the API server is unavailable.
const Grant = 256

// Owner identifies the pod that has mounted a volume.
type Owner struct{ Pod, UID, Node string }

// AdvanceEpoch advances the epoch and the incarnation by n.
func AdvanceEpoch(v *v1alpha1.Volume, n uint64) {
	v.Epoch += n
	v.Incarnation += uint32(n)
}

// Acquire makes a pod the owner of the volume in a cluster. disk is the disk directory on the pod's
// node that stores, or will store, the replica.
func Acquire(v *v1alpha1.Volume, by Owner, disk string, unavailable []string) {
	switch {
	case !v.UsesReplicaGroup():
	case v.Phase != v1alpha1.VolumePending:
		KeepDisk(v, by.Node)
		BringTo(v, by.Node, func(node string) bool { return slices.Contains(unavailable, node) })
	// Placement restarts on the new node: no data exists yet, and the owner must be a member
	// because it supplies the key.
	case v.OwnerNode != by.Node:
		v.Nodes, v.Members, v.Witness = nil, nil, ""
	}
	v.OwnerPod, v.OwnerUID, v.OwnerNode = by.Pod, by.UID, by.Node
	v.AssignedNode, v.AssignedDisk = by.Node, disk
	v.Remote, v.Clients, v.OwnerSettings = false, nil, ""
}

// NextEpoch advances the epoch by one. If the log contains a newer epoch than the object, it also
// skips all epochs that the unrecorded grant may have covered.
func NextEpoch(v *v1alpha1.Volume, inLog uint64) {
	if inLog > v.Epoch {
		AdvanceEpoch(v, inLog-v.Epoch+Grant)
	}
	AdvanceEpoch(v, 1)
}

// FailingOver reports whether the node of the volume's owner has been found unusable, so that the
// next pod replaces the owner on another node.
func FailingOver(o *v1alpha1.VolumeObject) bool {
	return o.Status.OwnerUID != "" && slices.Contains(o.Status.Avoid, o.PodNode())
}

// AnnotationMountedBy on a Volume is the UID of the pod for which a node has its disk mounted. The node's
// page cache may hold unsynced data until its plugin removes the annotation.
const AnnotationMountedBy = v1alpha1.Group + "/mounted-by"

// SetMountedBy sets AnnotationMountedBy, or removes it if uid is empty, and reports whether that is a change.
func SetMountedBy(o *v1alpha1.VolumeObject, uid string) (changed bool) {
	changed = o.Annotations[AnnotationMountedBy] != uid
	if uid == "" {
		delete(o.Annotations, AnnotationMountedBy)
	} else {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, AnnotationMountedBy, uid)
	}
	return changed
}

// MayWriteBack reports whether the node of a volume's owner may still write its disk back, even if the pod
// has ended. A failover gives that data up.
func MayWriteBack(o *v1alpha1.VolumeObject) bool {
	return o.Status.OwnerUID != "" && o.Annotations[AnnotationMountedBy] == o.Status.OwnerUID && !FailingOver(o)
}
