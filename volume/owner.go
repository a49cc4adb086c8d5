package volume

import (
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Grant is how many epochs a pod in a cluster gets at once, so that its sidecar restarts without the API
// server.
const Grant = 256

// Owner is a pod that has a volume.
type Owner struct{ Pod, UID, Node string }

// AdvanceEpoch takes n epochs, and as many incarnations.
func AdvanceEpoch(v *v1alpha1.Volume, n uint64) {
	v.Epoch += n
	v.Incarnation += uint32(n)
}

// Claim gives the volume to a pod in a cluster. disk is the directory on its node that has its replica, or
// shall.
func Claim(v *v1alpha1.Volume, by Owner, disk string, unavailable []string) {
	switch {
	case !v.Several():
	case v.Phase != v1alpha1.VolumePending:
		BringTo(v, by.Node, func(node string) bool { return slices.Contains(unavailable, node) })
	case v.OwnerNode != by.Node: // nothing has begun, and the owner has to join itself: it brings the key
		v.Nodes, v.Members, v.Witness = nil, nil, ""
	}
	v.OwnerPod, v.OwnerUID, v.OwnerNode = by.Pod, by.UID, by.Node
	v.AssignedNode, v.AssignedDisk = by.Node, disk
}

// NextEpoch takes one. Where the log has a newer one than the object knows, it leaves out all that the lost
// grant may have had.
func NextEpoch(v *v1alpha1.Volume, inLog uint64) {
	if inLog > v.Epoch {
		AdvanceEpoch(v, inLog-v.Epoch+Grant)
	}
	AdvanceEpoch(v, 1)
}
