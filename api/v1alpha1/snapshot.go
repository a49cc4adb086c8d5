package v1alpha1

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Kinds, labels and annotations of snapshots.
const (
	KindSnapshot         = "Snapshot"
	KindSnapshotSchedule = "SnapshotSchedule"

	// LabelSchedule names the SnapshotSchedule that created a Snapshot. A value with a dot stands for the
	// schedule of a VolumeClass, or for the volumes that a SnapshotSchedule snapshots outside its group.
	LabelSchedule = Group + "/schedule"
	// AnnotationImported marks a Snapshot object that was created for a snapshot found in the
	// bucket. The controller does not take a new snapshot for such an object.
	AnnotationImported = Group + "/imported"
	// AnnotationDeleteData set to "true" deletes a snapshot's data from the bucket, and then the
	// Snapshot object.
	AnnotationDeleteData = Group + "/delete-data"
)

// BucketSpec names the bucket that stores the snapshots of a class's volumes.
// +kubebuilder:validation:XValidation:rule="has(self.local) && self.local || has(self.secret) || has(self.identity)",message="set secret, or identity for a cloud identity"
// +kubebuilder:validation:XValidation:rule="has(self.local) && self.local || has(self.url)",message="set url, or local for the bucket in the cluster"
type BucketSpec struct {
	// URL of the bucket: https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET,
	// gs://BUCKET or azure://ACCOUNT/CONTAINER. Dev mode uses its own bucket instead.
	URL string `json:"url,omitempty"`
	// Secret names the Secret in Remora's namespace that has the keys AWS_ACCESS_KEY_ID and
	// AWS_SECRET_ACCESS_KEY, or AZURE_STORAGE_KEY.
	Secret string `json:"secret,omitempty"`
	// RecoveryKey is a public key, as printed by "remora key new". Volume keys are encrypted with
	// it and stored in the bucket. It is required unless sealing is off or the bucket is local.
	RecoveryKey string `json:"recoveryKey,omitempty"`
	// RetiredKey is an earlier RecoveryKey. In the namespaces that have a Volume of the class, the
	// volume keys that were encrypted with it are deleted from the bucket once they are also
	// encrypted with RecoveryKey.
	RetiredKey string `json:"retiredKey,omitempty"`
	// Identity makes the keepers use their cloud identity instead of keys. Secret is then optional.
	// +kubebuilder:validation:Enum=aws;gcp;azure
	Identity BucketIdentity `json:"identity,omitempty"`
	// Local selects the bucket that the Helm value localBucket installs. It replaces URL and Secret, and
	// makes RecoveryKey optional.
	Local bool `json:"local,omitempty"`
}

// BucketIdentity names the cloud that issues temporary bucket credentials to the keepers.
type BucketIdentity string

// Bucket identities.
const (
	BucketIdentityAWS   BucketIdentity = "aws"   // IRSA, EKS Pod Identity or the EC2 instance role
	BucketIdentityGCP   BucketIdentity = "gcp"   // GKE workload identity
	BucketIdentityAzure BucketIdentity = "azure" // Microsoft Entra Workload ID
)

// Snapshot is a point-in-time backup of one or more volumes.
// +kubebuilder:object:generate=false
type Snapshot struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   SnapshotSpec   `json:"spec"`
	Status SnapshotStatus `json:"status,omitzero"`
}

// SnapshotSpec selects the volumes of a snapshot and the hooks that run around it.
type SnapshotSpec struct {
	// Selector selects pods in the namespace. If it is omitted, volumes, claim or claims is required.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Volumes lists volumes of the selected pods, either by the name of the claim or of the
	// annotated Volume (data-db-0), or by the name in each pod (data). Default: all.
	Volumes []string `json:"volumes,omitempty"`
	// Claim names one PersistentVolumeClaim or Volume. No pod needs to use it, unless there are
	// hooks. It cannot be combined with selector or volumes.
	Claim string `json:"claim,omitempty"`
	// Claims is like Claim for several claims or Volumes, which are captured at one point in time.
	Claims []string `json:"claims,omitempty"`
	// Hooks run commands before and after the snapshot. The controller needs permission to exec
	// into the pods of the namespace, which a RoleBinding to the ClusterRole remora-hooks grants.
	// +optional
	Hooks Hooks `json:"hooks,omitzero"`
	// Full uploads all data, instead of reusing data that is already in the bucket.
	Full bool `json:"full,omitempty"`
}

// AllClaims returns Claim and Claims as one list.
func (s *SnapshotSpec) AllClaims() []string {
	if s.Claim == "" {
		return s.Claims
	}
	return append([]string{s.Claim}, s.Claims...)
}

// Hooks are commands that run sequentially in each pod.
type Hooks struct {
	// Before lists commands that run before the snapshot. If one fails, no snapshot is taken.
	Before []Hook `json:"before,omitempty"`
	// After lists commands that run after the volumes are frozen, and also if a before hook or the
	// freeze has failed. They do not wait for the upload.
	After []Hook `json:"after,omitempty"`
}

// Hook is a command that runs in a container.
type Hook struct {
	// Command is an executable and its arguments. It does not run in a shell.
	// +kubebuilder:validation:MinItems=1
	Command []string `json:"command"`
	// Container names the container that runs the command. Pods without this container are skipped,
	// but at least one pod must have it. Default: the first container of each pod.
	Container string `json:"container,omitempty"`
	// Timeout is how long to wait for the command before the hook fails, from 1s to 1h. Default:
	// 30s.
	Timeout string `json:"timeout,omitempty"`
}

// SnapshotPhase is the progress of a Snapshot.
type SnapshotPhase string

// Snapshot phases.
const (
	SnapshotPending   SnapshotPhase = "Pending"
	SnapshotTaking    SnapshotPhase = "Taking"    // hooks may have run
	SnapshotUploading SnapshotPhase = "Uploading" // the data is frozen on the nodes' disks
	SnapshotStored    SnapshotPhase = "Stored"
	SnapshotFailed    SnapshotPhase = "Failed"
)

// SnapshotReason is the code of a Snapshot's message.
type SnapshotReason string

// Snapshot reasons.
const (
	SnapshotUploadDelayed   SnapshotReason = "UploadDelayed"   // the upload failed and is retried
	SnapshotBucketFull      SnapshotReason = "BucketFull"      // the upload waits for free space
	SnapshotDeletionPending SnapshotReason = "DeletionPending" // deleting the data failed and is retried
	SnapshotWarning         SnapshotReason = "Warning"         // the message still applies after the upload
)

// SnapshotStatus is the observed state of a Snapshot, written by the controller.
type SnapshotStatus struct {
	// Phase is Pending, Taking, Uploading, Stored or Failed.
	Phase SnapshotPhase `json:"phase,omitempty"`
	// Message explains what the snapshot is waiting for, or why it failed.
	Message string `json:"message,omitempty"`
	// Reason classifies some messages: UploadDelayed, BucketFull, DeletionPending or Warning.
	Reason SnapshotReason `json:"reason,omitempty"`
	// Time is the point in time that the snapshot captures.
	// +optional
	Time metav1.Time `json:"time,omitzero"`
	// Consistency is Application if there were before hooks, all hooks succeeded and no container
	// exited or restarted meanwhile, otherwise Crash.
	Consistency string `json:"consistency,omitempty"`
	// Class names the VolumeClass whose bucket stores the snapshot.
	Class string `json:"class,omitempty"`
	// Volumes lists the volumes that the snapshot captures.
	Volumes []SnapshotVolume `json:"volumes,omitempty"`
	// ObservedGeneration is the metadata.generation that the status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Conditions has Ready, which is true once the snapshot is stored.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// SnapshotVolume is one volume's part of a Snapshot.
type SnapshotVolume struct {
	// Name is the name of the claim or the Volume.
	Name string `json:"name"`
	// ID is status.id of the Volume. For a claim that has never been mounted, it is the ID of the
	// volume whose snapshot the claim starts from.
	ID string `json:"id"`
	// Time is when the volume was frozen.
	Time metav1.Time `json:"time"`
	// Number is the N in NAME@N. It is set once the snapshot is stored.
	Number uint64 `json:"number,omitempty"`
	// Bytes is the size of the volume's content. It is set once the snapshot is stored.
	Bytes int64 `json:"bytes,omitempty"`
	// Node is the node that takes the snapshot of spec.claim or spec.claims. It is cleared once the
	// snapshot is stored.
	Node string `json:"node,omitempty"`
	// Claim describes the volume and its claim at the time of the snapshot.
	// +optional
	Claim SnapshotClaim `json:"claim,omitzero"`
}

// SnapshotClaim has the settings with which a restore recreates a claim.
type SnapshotClaim struct {
	// Size is the size of the volume, in bytes.
	Size int64 `json:"size,omitempty"`
	// StorageClass is the class of the claim. An annotated volume has none.
	StorageClass string `json:"storageClass,omitempty"`
	// AccessMode is ReadWriteOnce, ReadWriteOncePod or ReadWriteMany. An annotated volume has none.
	AccessMode string `json:"accessMode,omitempty"`
	// VolumeMode is Block for a raw device, and otherwise Filesystem.
	VolumeMode string `json:"volumeMode,omitempty"`
}

// SnapshotSchedule creates Snapshots periodically and deletes expired ones.
// +kubebuilder:object:generate=false
type SnapshotSchedule struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   SnapshotScheduleSpec   `json:"spec"`
	Status SnapshotScheduleStatus `json:"status,omitzero"`
}

// SnapshotScheduleSpec defines when snapshots are taken, of which volumes, and which are retained.
type SnapshotScheduleSpec struct {
	SnapshotSpec `json:",inline"`

	// Schedule uses CronJob syntax: "0 3 * * *", "@hourly", "@every 10m". It runs no more often
	// than the controller's --min-schedule-interval, which is 1m by default.
	Schedule string `json:"schedule"`
	// TimeZone applies to the schedule and to the periods in keep, such as "Europe/Berlin".
	// Default: UTC.
	TimeZone string `json:"timeZone,omitempty"`
	// Suspend stops the schedule from creating and deleting snapshots.
	Suspend bool `json:"suspend,omitempty"`
	Keep    Keep `json:"keep"`
}

// Keep is the retention policy. It retains the last N snapshots, and the newest snapshot in each of
// the last N hours, days, weeks and months that have one.
// +kubebuilder:validation:MinProperties=1
type Keep struct {
	// Last is the number of newest snapshots that are retained. Unset means 1.
	Last *Count `json:"last,omitempty"`
	// Hourly is the number of hours whose newest snapshot is retained. Only hours with a snapshot
	// count.
	Hourly *Count `json:"hourly,omitempty"`
	// Daily is the number of days whose newest snapshot is retained. Only days with a snapshot
	// count.
	Daily *Count `json:"daily,omitempty"`
	// Weekly is the number of ISO weeks whose newest snapshot is retained. Only weeks with a
	// snapshot count.
	Weekly *Count `json:"weekly,omitempty"`
	// Monthly is the number of months whose newest snapshot is retained. Only months with a
	// snapshot count.
	Monthly *Count `json:"monthly,omitempty"`
}

// Count is a number of snapshots.
//
// +kubebuilder:validation:Minimum=1
// +kubebuilder:validation:Maximum=1000
type Count int

// SnapshotScheduleStatus is the observed state of a schedule, written by the controller.
type SnapshotScheduleStatus struct {
	// Message explains why the schedule creates no snapshots, why none has reached the bucket since
	// the last successful one, or why it runs less often than requested.
	Message string `json:"message,omitempty"`
	// LastScheduleTime is the scheduled time of the newest Snapshot.
	// +optional
	LastScheduleTime metav1.Time `json:"lastScheduleTime,omitzero"`
	// LastSuccessfulTime is the time of the newest stored Snapshot.
	// +optional
	LastSuccessfulTime metav1.Time `json:"lastSuccessfulTime,omitzero"`
	// ObservedGeneration is the metadata.generation that the status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Conditions has Ready, which is false if the schedule is invalid or exceeds the namespace's
	// limit of schedules. Unless the schedule is suspended, it is also false if a Snapshot cannot
	// be created, or one has failed since the last stored one.
	// +listType=map
	// +listMapKey=type
	Conditions *[]metav1.Condition `json:"conditions,omitempty"` // a pointer keeps the struct comparable
}

// List is a list of Snapshots or SnapshotSchedules.
// +kubebuilder:object:generate=false
type List[T any] struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []T `json:"items"`
}

// DeepCopyObject implements runtime.Object. It is written by hand, because controller-gen does not
// support generic types.
func (l *List[T]) DeepCopyObject() runtime.Object {
	to := &List[T]{TypeMeta: l.TypeMeta, ListMeta: *l.ListMeta.DeepCopy(), Items: slices.Clone(l.Items)}
	for i := range l.Items {
		if item, ok := any(&l.Items[i]).(interface{ DeepCopy() *T }); ok {
			to.Items[i] = *item.DeepCopy()
		}
	}
	return to
}
