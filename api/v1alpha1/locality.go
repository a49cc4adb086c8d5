package v1alpha1

// Locality determines whether a pod needs a replica of its volume on its own node.
type Locality string

// Values of Locality.
const (
	// LocalityRequired keeps a pod from starting on a node that cannot store a replica.
	LocalityRequired Locality = "required"
	// LocalityPreferred gives such a pod a remote mount, and also a pod whose disk fails.
	LocalityPreferred Locality = "preferred"
)

// KeeperOwned reports whether a keeper owns the volume, so that its pods have remote mounts.
func (v *Volume) KeeperOwned() bool { return v.Shared || v.Remote }

// KeeperOwned reports whether a keeper owns the volume, so that its pods have remote mounts.
func (o *VolumeObject) KeeperOwned() bool { return o.Shared() || o.Status.Remote }

// PodNode returns the node of the pod in status.ownerPod. It may be empty once that pod has ended.
func (o *VolumeObject) PodNode() string {
	switch st := &o.Status; {
	case !o.KeeperOwned():
		return st.OwnerNode
	case st.Remote && len(st.Clients) > 0:
		return st.Clients[0].Node
	}
	return ""
}
