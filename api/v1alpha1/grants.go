package v1alpha1

// Grants records what the controller has entrusted to nodes for one volume. Only the controller may change it.
type Grants struct {
	// Nodes lists the nodes that may change the Volume: those of its members and its garbage, and
	// those of the pods that use it or are about to.
	// +listType=atomic
	Nodes []string `json:"nodes,omitempty"`
	// Classes lists the VolumeClasses whose bucket credentials the nodes of the replicas get.
	// +listType=atomic
	Classes []string `json:"classes,omitempty"`
	// From is the source of an unfinished restore, whose key the restoring node gets.
	From string `json:"from,omitempty"`
	// Generation is status.generation at the time of the signature.
	Generation uint64 `json:"generation,omitempty"`
	// Signature lets a node prove its grant if the Volume is lost, or rolled back by a restore of etcd.
	Signature string `json:"signature,omitempty"`
}
