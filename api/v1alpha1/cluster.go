package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Labels, annotations and other well-known names of a Volume in a cluster.
const (
	// LabelSlot identifies the pod, or the position in a workload, whose volumes share a disk
	// directory.
	LabelSlot = Group + "/slot"
	// FinalizerData keeps a deleted Volume until its pod is gone and a tombstone has been written,
	// from which the deletion can be undone.
	FinalizerData = Group + "/data"
	// TaintEvacuate on a node moves all replicas on that node to other nodes.
	TaintEvacuate = Group + "/evacuate"
	// LabelMayGo on a guard pod allows its eviction, and with it the drain of its node.
	LabelMayGo = Group + "/may-go"
	// AnnotationVerify requests a comparison of the replicas, once for each new value. A value that
	// begins with "scrub" also reads all content.
	AnnotationVerify = Group + "/verify"
	// AnnotationAcceptLoss lets a volume that has lost its quorum continue from a single replica.
	// The value must equal status.generation.
	AnnotationAcceptLoss = Group + "/accept-loss"
	// AnnotationMove requests that a replica moves to another node. The value is "FROM TO", or
	// "FROM TO:DISK" with the path of a disk. The controller removes it when it starts or refuses the move.
	AnnotationMove = Group + "/move"
	// AnnotationAdopt on a namespace lists the names or IDs of Volumes that nodes may recreate from
	// the data of an earlier namespace with the same name.
	AnnotationAdopt = Group + "/adopt"
	// AnnotationAbandon on a namespace lists the IDs of volumes that nodes must not recreate.
	AnnotationAbandon = Group + "/abandon"
	// AnnotationBudget on a namespace limits the total size of its volumes.
	AnnotationBudget = Group + "/budget"
	// AnnotationBucketBudget on a namespace limits the bytes that it stores in each bucket.
	AnnotationBucketBudget = Group + "/bucket-budget"
	// AnnotationBucketClass on a Volume names the first class through which the volume could store
	// snapshots. The controller sets it, and then never deletes the volume's key.
	AnnotationBucketClass = Group + "/bucket-class"
	// AnnotationBucketMoved on a VolumeClass lets it switch to the bucket whose URL is the value, without
	// a copy of the previous bucket. With the value NoBucket, the class may leave its Snapshots behind.
	AnnotationBucketMoved = Group + "/bucket-moved"
	// NoBucket is a value of AnnotationBucketMoved.
	NoBucket = "none"
	// AnnotationInheritSnapshots set to "true" on a namespace lets it list, restore and delete the snapshots
	// of earlier namespaces with its name, and of those in other clusters.
	AnnotationInheritSnapshots = Group + "/inherit-snapshots"
	// KeysNamespace holds the encryption keys of volumes and the tombstones of deleted volumes.
	// Uninstalling Remora does not delete this namespace.
	KeysNamespace = "remora-keys"
	// PeerPort is the TCP port on which keepers accept replication traffic.
	PeerPort = 9442
)

// Types of a Volume's conditions.
const (
	ConditionReady      = "Ready"      // a quorum of members is in sync, and writes are not blocked
	ConditionCopies     = "Copies"     // the volume has the desired number of replicas
	ConditionRoom       = "Room"       // no replica is on a full disk
	ConditionFreeSpace  = "FreeSpace"  // less than 80% of its bytes and inodes are used
	ConditionOwnerHeard = "OwnerHeard" // the node of the volume's pod is responding
	ConditionPlacement  = "Placement"  // the replicas follow the zones, selectors and tags
	ConditionOrphaned   = "Orphaned"   // the workload is gone and reclaim is Delete
)

// ConditionBucketUsable of a VolumeClass is true if its bucket has passed the last check. Every kind also
// has ConditionReady.
const ConditionBucketUsable = "BucketUsable"

// Reclaim determines what happens to a volume after its workload is deleted.
type Reclaim string

// Reclaim policies.
const (
	ReclaimRetain Reclaim = "Retain"
	ReclaimDelete Reclaim = "Delete" // the volume is deleted after KeepFor
)

// Failover determines whether pods on a lost node are moved to other nodes.
type Failover string

// Failover policies.
const (
	FailoverAuto  Failover = "auto"
	FailoverNever Failover = "never"
)

// ClusterStatus is the part of a Volume's status that only the controller and node plugins use.
type ClusterStatus struct {
	// ObservedGeneration is the metadata.generation that the controller has acted on. A change of the
	// status advances both.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Operation is the long-running operation in progress. If there are several, it is the one that
	// limits the volume most.
	// +optional
	Operation Operation `json:"operation,omitzero"`

	// Grants lists the nodes that may change the Volume, and what else they get for it.
	// +optional
	Grants Grants `json:"grants,omitzero"`
	// ProposedBy is the node that has created the object, until the controller has accepted it.
	ProposedBy string `json:"proposedBy,omitempty"`

	// NamespaceUID distinguishes the volume's namespace from a later namespace with the same name.
	NamespaceUID string `json:"namespaceUID,omitempty"`
	// Workload is the KIND/NAME of the workload that creates the pods of an annotated volume. It is
	// empty for a claim, for a ReplicaSet without a Deployment, and for controllers outside the API
	// groups apps and batch.
	Workload string `json:"workload,omitempty"`
	// AcceptedLosses counts how often an administrator accepted data loss and the volume continued
	// from one replica. ConfIndex restarts each time.
	AcceptedLosses int `json:"acceptedLosses,omitempty"`
	// Garbage lists replicas that are no longer members but are still on a disk.
	Garbage []Garbage `json:"garbage,omitempty"`
	// Guests lists the other pods on the owner's node that share the owner's mount of a claim. It
	// may include pods that have ended.
	Guests []Guest `json:"guests,omitempty"`
	// Cold names the bucket that holds the volume's cold data.
	Cold ColdStatus `json:"cold,omitzero"`
	// Source is the claim's dataSource, for as long as the volume depends on it.
	// +optional
	Source SourceStatus `json:"source,omitzero"`
	// Independent is set once every replica of a lazily restored volume has reported that it no longer
	// reads the snapshot that the volume was restored from. That snapshot is kept until then.
	Independent bool `json:"independent,omitempty"`
	// ImportedFrom is the volumeHandle of the claim's PersistentVolume, if that names a Volume of another
	// namespace whose data was copied into this one.
	ImportedFrom string `json:"importedFrom,omitempty"`
	// HandedOverTo is the namespace that has imported the volume. Its PersistentVolume then no longer
	// keeps this Volume.
	HandedOverTo string `json:"handedOverTo,omitempty"`
	// Reverts counts the requests to revert the volume that had the expected number, including
	// those that failed. Only the Volume with the request counts it.
	Reverts int `json:"reverts,omitempty"`
	// Revert describes the latest revert.
	// +optional
	Revert RevertStatus `json:"revert,omitzero"`
	// Standby is the role of this cluster, if other clusters can have the volume, too.
	// +optional
	Standby StandbyStatus `json:"standby,omitzero"`
	// Limits are the I/O limits in effect, from the spec, the class and the installation.
	// +optional
	Limits IOLimits `json:"limits,omitzero"`
	// BucketScrub is bucketScrub of the class with its defaults, if the class has a bucket.
	// +optional
	BucketScrub BucketScrub `json:"bucketScrub,omitzero"`
	// DiskTags is diskTags of the class, by which nodes choose the disk for a new replica.
	DiskTags []string `json:"diskTags,omitempty"`
	// Zones maps the nodes of the replicas to their zones, unless all are in one zone.
	Zones map[string]string `json:"zones,omitempty"`
	// Locality is locality of the class, if that is "preferred".
	Locality Locality `json:"locality,omitempty"`
	// Move is the move of a healthy replica that is in progress, if any.
	// +optional
	Move Move `json:"move,omitzero"`

	// Backup has the volume's newest recovery point, and the schedule that covers the volume.
	// +optional
	Backup BackupStatus `json:"backup,omitzero"`

	// Format is the newest format version that all members have reported they can read. It never
	// decreases, and no member writes a newer one.
	Format int `json:"format,omitempty"`
	// Copies is the number of in-sync replicas and the desired number, such as "3/3". It does not
	// count a witness.
	Copies string `json:"copies,omitempty"`
	// ReplicaStates has the state of each member, by its replica ID. Like Copies, it usually
	// records a failure only after 15 seconds.
	ReplicaStates map[string]string `json:"replicaStates,omitempty"`
	// Verification is the result of the last annotation remora.dev/verify.
	// +optional
	Verification Verification `json:"verification,omitzero"`
	// Used is the percentage of the volume's size that is in use. It changes at most every 30
	// seconds, and keeps its last value while no pod uses the volume. Raw devices and volumes with
	// engine local are not measured.
	Used string `json:"used,omitempty"`
	// UsedInodes is the percentage of the volume's inodes that is in use.
	UsedInodes string `json:"usedInodes,omitempty"`
	// Summary is what `kubectl get volumes` prints.
	Summary Summary `json:"summary,omitzero"`
	// Avoid lists the nodes that the volume's next pod is kept away from, such as a node that is
	// not responding or whose replica is failing.
	Avoid []string `json:"avoid,omitempty"`
	// Conditions are Ready, Copies, Room, FreeSpace, OwnerHeard, Placement and Orphaned.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Move describes the move of a replica to another node, or to another disk of its node.
type Move struct {
	// From is the node that the replica leaves.
	From string `json:"from,omitempty"`
	// To is the node on which the new replica is built.
	To string `json:"to,omitempty"`
	// Disk is the path of the disk for the new replica. If it is empty, the node chooses one.
	Disk string `json:"disk,omitempty"`
}

// Guest is a pod that uses a volume which another pod's sidecar serves.
type Guest struct {
	// Pod is the name of the pod.
	Pod string `json:"pod"`
	// UID is the UID of the pod.
	UID string `json:"uid"`
}

// Garbage is a replica that was removed from its replica group and awaits deletion.
type Garbage struct {
	// Replica is the replica ID.
	Replica string `json:"replica"`
	// Node is the node that stores the replica.
	Node string `json:"node"`
	// Disk is the disk directory on that node.
	Disk string `json:"disk"`
	// Since is when the replica left the group.
	Since metav1.Time `json:"since"`
	// Due is set by the controller when the node may delete the replica.
	Due bool `json:"due,omitempty"`
}

// ClusterPolicy is the part of a class that the controller reads.
type ClusterPolicy struct {
	// Reclaim determines what happens to an annotated volume after its workload is deleted. Empty
	// means Retain.
	// +kubebuilder:validation:Enum=Retain;Delete
	Reclaim Reclaim `json:"reclaim,omitempty"`
	// KeepFor is how long the deletion of a volume can be undone, and how long reclaim Delete waits
	// before it deletes an annotated volume. Empty means 24h.
	// +kubebuilder:validation:Pattern=`^([0-9]{1,5}[hms])+$`
	KeepFor string `json:"keepFor,omitempty"`
	// Locality determines whether a pod needs a replica on its own node. Empty means "required".
	// With "preferred", a pod without a user namespace gets a remote mount on a node that the
	// selectors exclude, that has no suitable disk, or that lacks the only replica. It also
	// continues on one if its disk fails.
	// +kubebuilder:validation:Enum=required;preferred
	Locality Locality `json:"locality,omitempty"`
	// NodeSelector selects the nodes for replicas. With locality "required", the pod's node gets a
	// replica even if it is not selected.
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// WitnessNodeSelector selects the nodes for witnesses, instead of NodeSelector. Other replicas
	// of the class are placed on these nodes only for a pod that runs there.
	WitnessNodeSelector map[string]string `json:"witnessNodeSelector,omitempty"`
	// DiskTags restricts replicas to the disks that have all of these tags. A witness that
	// WitnessNodeSelector places needs no such disk.
	// +kubebuilder:validation:items:Pattern=`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`
	DiskTags []string `json:"diskTags,omitempty"`
	// Namespaces lists the namespaces that may create volumes of this class. An entry that ends in *
	// matches a prefix. Unset means all namespaces.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:items:Pattern=`^([a-z0-9][a-z0-9-]{0,62}\*?|\*)$`
	Namespaces []string `json:"namespaces,omitempty"`
	// BlockNamespaces lists the namespaces that may create block-backed volumes and raw devices of
	// this class, whose content the node's kernel parses. An entry that ends in * matches a prefix.
	// Unset means none. Privileged mode ignores the list.
	// +kubebuilder:validation:items:Pattern=`^([a-z0-9][a-z0-9-]{0,62}\*?|\*)$`
	BlockNamespaces []string `json:"blockNamespaces,omitempty"`
	// Limits are the I/O limits of each volume that does not set its own. A change applies to
	// running pods, except in privileged mode.
	// +optional
	Limits IOLimits `json:"limits,omitzero"`
	// Failover determines whether pods on a lost node are moved. Empty means "auto".
	// +kubebuilder:validation:Enum=auto;never
	Failover Failover `json:"failover,omitempty"`
	// Bucket is where snapshots are stored. Pods created before it was set must be restarted.
	// +optional
	Bucket BucketSpec `json:"bucket,omitzero"`
	// BucketScrub is the budget for verifying each volume's packs in the bucket. A change applies to
	// running pods.
	// +optional
	BucketScrub BucketScrub `json:"bucketScrub,omitzero"`
	// Restore determines whether a pod waits for the content of a volume that is restored from the
	// bucket. Empty means "lazy". A restore with accept-data-loss is always full, and the promotion
	// of a standby is always lazy.
	// +kubebuilder:validation:Enum=lazy;full
	Restore RestorePolicy `json:"restore,omitempty"`
}

// RestorePolicy determines when a volume that is restored from a bucket is mounted.
type RestorePolicy string

// Restore policies.
const (
	RestoreLazy RestorePolicy = "lazy" // once its metadata is downloaded
	RestoreFull RestorePolicy = "full" // once all of its content is downloaded
)
