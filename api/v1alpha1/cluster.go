package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Labels, annotations and other names of a Volume in a cluster.
const (
	// LabelSlot names the pod, or the place in a workload, whose volumes share a disk directory.
	LabelSlot = Group + "/slot"
	// FinalizerData keeps a deleted Volume until its pod is gone and it can be brought back.
	FinalizerData = Group + "/data"
	// TaintEvacuate on a node moves its copies to others.
	TaintEvacuate = Group + "/evacuate"
	// AnnotationVerify has the copies compared, once for each value. One that begins with "scrub" reads all
	// content.
	AnnotationVerify = Group + "/verify"
	// AnnotationAcceptLoss lets a volume without a majority go on with one copy. Its value is
	// status.generation.
	AnnotationAcceptLoss = Group + "/accept-loss"
	// AnnotationAdopt on a namespace lists Volumes that nodes may bring back from an earlier one of its name.
	AnnotationAdopt = Group + "/adopt"
	// AnnotationAbandon on a namespace lists IDs of volumes that nodes shall not bring back.
	AnnotationAbandon = Group + "/abandon"
	// KeysNamespace has the keys of volumes, and the records of deleted ones. Removing Remora does not remove
	// it.
	KeysNamespace = "remora-keys"
	// PeerPort is where keepers listen.
	PeerPort = 9442
)

// Types of a Volume's conditions.
const (
	ConditionReady      = "Ready"      // a majority of its members is in sync
	ConditionCopies     = "Copies"     // it has all the copies that are wanted
	ConditionRoom       = "Room"       // no disk with a copy is full
	ConditionFreeSpace  = "FreeSpace"  // less than 80% of its bytes and inodes are used
	ConditionOwnerHeard = "OwnerHeard" // its pod's node answers
	ConditionOrphaned   = "Orphaned"   // its workload is gone, and reclaim is Delete
)

// Reclaim says what becomes of a volume whose workload is gone.
type Reclaim string

// The policies.
const (
	ReclaimRetain Reclaim = "Retain"
	ReclaimDelete Reclaim = "Delete" // after KeepFor
)

// Failover says whether the pods of a lost node are moved.
type Failover string

// The policies.
const (
	FailoverAuto  Failover = "auto"
	FailoverNever Failover = "never"
)

// ClusterStatus is the part of a Volume's status that sidecars do not know.
type ClusterStatus struct {
	// NamespaceUID tells the volume's namespace from a later one of the same name.
	NamespaceUID string `json:"namespaceUID,omitempty"`
	// Workload is KIND/NAME of what makes the volume's pods; empty for kinds that are not Kubernetes' own.
	Workload string `json:"workload,omitempty"`
	// AcceptedLosses counts how often the volume went on with one copy. ConfIndex begins anew each time.
	AcceptedLosses int `json:"acceptedLosses,omitempty"`
	// Garbage are replicas that are no members any more, and still on a disk.
	Garbage []Garbage `json:"garbage,omitempty"`

	// Format is the newest that all members read. Nobody writes a newer one.
	Format int `json:"format,omitempty"`
	// Copies is how many are in sync, of how many that are wanted: "3/3".
	Copies string `json:"copies,omitempty"`
	// Used is how much of its size the volume has filled, in whole percent. It is at most a minute
	// old while a pod uses the volume.
	Used string `json:"used,omitempty"`
	// UsedInodes is the same for its inodes.
	UsedInodes string `json:"usedInodes,omitempty"`
	// Summary is what `kubectl get volumes` prints.
	Summary Summary `json:"summary,omitzero"`
	// Avoid are nodes on which the next pod could not get the volume.
	Avoid []string `json:"avoid,omitempty"`
	// Conditions are Ready, Copies, Room, FreeSpace, OwnerHeard and Orphaned.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Garbage is a replica that has left its group.
type Garbage struct {
	Replica string      `json:"replica"`
	Node    string      `json:"node"`
	Disk    string      `json:"disk"`
	Since   metav1.Time `json:"since"`
	// Due is the controller's word that the node may delete it.
	Due bool `json:"due,omitempty"`
}

// ClusterPolicy is what the controller reads of a class. A change counts for the volumes that exist, too.
type ClusterPolicy struct {
	// Reclaim and KeepFor are those of volumes whose spec has none. Empty means Retain, and 24h.
	Reclaim Reclaim `json:"reclaim,omitempty"`
	KeepFor string  `json:"keepFor,omitempty"`
	// NodeSelector are labels of the nodes that get the copies beside the pod's own.
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Failover says whether the pods of a lost node are moved. Empty means "auto".
	Failover Failover `json:"failover,omitempty"`
	// Bucket is where snapshots go. Pods that are older than it must be restarted.
	Bucket BucketSpec `json:"bucket,omitzero"`
}
