package v1alpha1

const (
	// AnnotationCloneTo on a namespace lists the other namespaces that may clone its claims and
	// restore its VolumeSnapshots, separated by commas. An entry that ends in * matches a prefix.
	AnnotationCloneTo = Group + "/clone-to"
	// AnnotationHandOverTo on a namespace lists, in the same way, the namespaces that may import its
	// volumes when an administrator binds their PersistentVolumes there.
	AnnotationHandOverTo = Group + "/hand-over-to"
	// AnnotationSourceNamespace on a claim names the namespace of its dataSource.
	AnnotationSourceNamespace = Group + "/source-namespace"
)

// SourceKind is the kind of a claim's dataSource.
type SourceKind string

// The supported kinds of data sources.
const (
	SourceClaim          SourceKind = "PersistentVolumeClaim"
	SourceVolumeSnapshot SourceKind = "VolumeSnapshot"
	SourceVolume         SourceKind = "Volume" // that of ClusterStatus.ImportedFrom
)

// SourceStatus tracks the dataSource of a claim, from provisioning until the volume no longer
// depends on it.
type SourceStatus struct {
	// Kind is PersistentVolumeClaim, VolumeSnapshot, or Volume for an import.
	Kind SourceKind `json:"kind,omitempty"`
	// Namespace is the namespace of the dataSource.
	Namespace string `json:"namespace,omitempty"`
	// Name is the name of the dataSource.
	Name string `json:"name,omitempty"`
	// Node is the node that the scheduler has selected for the first pod, if any.
	Node string `json:"node,omitempty"`

	// Class is the VolumeClass whose bucket holds the temporary snapshot of a cloned claim.
	Class string `json:"class,omitempty"`
	// ID is the volume whose snapshot this volume reads, in the volume's own bucket and
	// namespace. spec.from is set once that snapshot is pinned.
	ID string `json:"id,omitempty"`
	// Number is the number of that snapshot.
	Number uint64 `json:"number,omitempty"`

	// Volume is set instead if a class has no bucket, or the source is superseded. It names the
	// Volume whose replica the keeper on status.assignedNode copies.
	Volume string `json:"volume,omitempty"`
}

// String returns KIND NAMESPACE/NAME.
func (s SourceStatus) String() string { return string(s.Kind) + " " + s.Namespace + "/" + s.Name }

// AwaitsSource reports whether the volume has a dataSource whose data is not secured yet, or is a
// standby. No pod may mount it, because it would start empty.
func (o *VolumeObject) AwaitsSource() bool {
	return o.Status.Source.Kind != "" && o.Spec.From == "" && o.Status.Phase != VolumeReady || o.IsStandby()
}

// ClonedOn reports whether the keeper on a node has the task of creating the volume's first replica.
func (o *VolumeObject) ClonedOn(node string) bool {
	return o.AwaitsSource() && (o.Status.Source.Volume != "" || o.IsStandby()) && o.Status.AssignedNode == node
}
