package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// AcquireRemotely gives a pod the volume through a remote mount. settings become its OwnerSettings. The
// keepers then decide among themselves which of them owns the volume.
func AcquireRemotely(v *v1alpha1.Volume, by Owner, settings string) {
	if !v.Remote && v.Phase == v1alpha1.VolumePending && !HasMember(v, v.OwnerNode) {
		v.OwnerNode, v.AssignedNode = "", "" // the controller chooses the first node
	}
	if !v.Remote {
		v.AssignedDisk = ""
	}
	if !v.Remote || v.Client(by.UID) == nil {
		v.Clients = []v1alpha1.Client{{Pod: by.Pod, UID: by.UID, Node: by.Node}}
	}
	v.OwnerPod, v.OwnerUID, v.Remote, v.OwnerSettings = by.Pod, by.UID, true, settings
}

// ContinueRemotely is AcquireRemotely for a mount that has been served from the replica on its node. The
// replica group must have accepted every record of that mount.
func ContinueRemotely(v *v1alpha1.Volume, by Owner, settings string) {
	AcquireRemotely(v, by, settings)
	v.Clients[0].Continued = true
}

// Pins returns the node to which a volume restricts its pods, or "" if they can run on any node.
func Pins(o *v1alpha1.VolumeObject) string {
	if o.Shared() || o.Status.Locality == v1alpha1.LocalityPreferred {
		return ""
	}
	return Bound(new(o.Volume()))
}

// OnlyMountedOn reports whether a node can know a volume only as a client, because other nodes have all of
// its replicas. A tombstone does not wait for such a node, which can therefore miss the volume's deletion.
func OnlyMountedOn(o *v1alpha1.VolumeObject, node string) bool {
	return o.KeeperOwned() && len(o.Status.Members) > 0 && !HasMember(new(o.Volume()), node)
}

// takeOwner copies the fields that say which pod and process use a volume.
func takeOwner(v, from *v1alpha1.Volume) {
	v.OwnerPod, v.OwnerUID, v.OwnerNode = from.OwnerPod, from.OwnerUID, from.OwnerNode
	v.AssignedNode, v.AssignedDisk = from.AssignedNode, from.AssignedDisk
	v.Remote, v.Clients, v.OwnerSettings = from.Remote, from.Clients, from.OwnerSettings
}
