package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Group and version of Remora's Kubernetes API, as they appear in a manifest's apiVersion.
const (
	Group      = "remora.dev"
	Version    = "v1alpha1"
	APIVersion = Group + "/" + Version

	// KindVolumeClass is the kind of a VolumeClass document.
	KindVolumeClass = "VolumeClass"
)

// VolumeClass is the administrator's named set of settings for volumes, as a StorageClass is for claims. It is not
// namespaced. A pod names it with the annotation <volume>.remora.dev/class.
// +kubebuilder:object:generate=false
type VolumeClass struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   VolumeClassSpec   `json:"spec"`
	Status VolumeClassStatus `json:"status,omitzero"`
}

// VolumeClassStatus is the observed state of a class, written by the controller.
type VolumeClassStatus struct {
	// ObservedGeneration is the metadata.generation that the status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Bucket is the bucket that holds the class's snapshots.
	// +optional
	Bucket BucketStatus `json:"bucket,omitzero"`
	// Conditions has Ready, which is true if the class is valid, and spec.bucket, if set, is usable
	// and in use. A class with a bucket also has BucketUsable and BucketProtected.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// VolumeClassSpec holds the settings that a class fixes (replicas, durability, encryption) and the
// bounds within which users may choose (size, tracing). Sizes are Kubernetes quantities of whole
// bytes. A zero value selects the default that the field's comment names.
type VolumeClassSpec struct {
	ClusterPolicy `json:",inline"`

	// Replicas is the number of synchronous replicas. Unset means 3, or 2 with a witness, or 1 with
	// engine local and in privileged mode.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=5
	Replicas *int `json:"replicas,omitempty"`
	// Witness adds a voter on a third node to a volume with two replicas. It stores the log but no
	// content, so it needs less disk space than a third replica. Unset means false.
	Witness *bool `json:"witness,omitempty"`
	// Durability determines when a write becomes durable on a quorum. Empty means "fsync".
	// +kubebuilder:validation:Enum=fsync;write
	Durability Durability `json:"durability,omitempty"`
	// DirectIO determines whether one thread can have several O_DIRECT requests in flight. Empty
	// means "concurrent", unless the volume reads from a bucket. Block-backed volumes and raw
	// devices always behave as with "concurrent", and the files of ReadOnlyMany claims and of
	// volumes with sharing "cluster" as with "serial".
	// +kubebuilder:validation:Enum=serial;concurrent
	DirectIO DirectIO `json:"directIO,omitempty"`
	// PeerReads determines when reads go to other replicas. Empty means "inZone".
	// +kubebuilder:validation:Enum=whenSlow;inZone;whenBusy
	PeerReads PeerReads `json:"peerReads,omitempty"`
	// RemoteWrites determines when a write returns on a remote mount of a class with locality
	// "preferred". Empty means "durable".
	// +kubebuilder:validation:Enum=durable;pipelined
	RemoteWrites RemoteWrites `json:"remoteWrites,omitempty"`
	// Sealing determines whether blocks are encrypted and authenticated. With "off", blocks only
	// have a CRC32C checksum. Empty means "on", except with engine local, which has neither.
	// +kubebuilder:validation:Enum=on;off
	Sealing Sealing `json:"sealing,omitempty"`
	// MinSize is the smallest size that a volume may request. Empty means 1Mi.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:XIntOrString
	MinSize string `json:"minSize,omitempty"`
	// MaxSize is the largest size that a volume may request. Empty means 1Ei.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:XIntOrString
	MaxSize string `json:"maxSize,omitempty"`
	// DefaultSize applies to an annotated volume without a size. Empty means that pods must specify
	// one.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:XIntOrString
	DefaultSize string `json:"defaultSize,omitempty"`
	// Engine selects the implementation that serves the volumes. Empty means "replicated".
	// +kubebuilder:validation:Enum=replicated;local
	Engine Engine `json:"engine,omitempty"`
	// Sidecar configures the container that serves the volumes.
	// +kubebuilder:validation:Schemaless
	Sidecar SidecarPolicy `json:"sidecar,omitempty"`
	// Trace sets the default and the allowed values of <volume>.remora.dev/trace.
	Trace TracePolicy `json:"trace,omitempty"`
	// EvictAbove is how much content each replica keeps on its disk. Colder content is evicted to
	// the bucket. Empty means no limit.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:XIntOrString
	EvictAbove string `json:"evictAbove,omitempty"`
	// EvictAfter is how long content stays on a replica's disk after it was last read or written,
	// such as "72h". Empty means no limit.
	EvictAfter string `json:"evictAfter,omitempty"`
	// Ship is the interval at which the log is uploaded to the bucket, such as "5s". Empty means
	// never.
	Ship string `json:"ship,omitempty"`

	// ShipKeep is how far back a point-in-time restore can reach. Empty means 24h.
	ShipKeep string `json:"shipKeep,omitempty"`

	// Standby lets other clusters follow the volumes. It needs Ship, and may be empty.
	Standby *StandbyPolicy `json:"standby,omitempty"`
	// Snapshots configures the schedule and the retention of snapshots.
	// +optional
	Snapshots SnapshotPolicy `json:"snapshots,omitzero"`
}

// SnapshotPolicy is the schedule and the retention policy for the snapshots of a class's volumes.
type SnapshotPolicy struct {
	// Keep is how many of a volume's newest snapshots are retained. It neither counts nor deletes
	// those of schedules, VolumeSnapshots and clones. Unset means all.
	// +kubebuilder:validation:Minimum=1
	Keep *int `json:"keep,omitempty"`
	// Schedule snapshots the volumes of the class in all namespaces, except those that are
	// read-only, have no data yet or are not active at this site. It uses CronJob syntax: "0 3 * *
	// *", "@hourly", "@every 10m". Empty means never.
	Schedule string `json:"schedule,omitempty"`
	// TimeZone applies to the schedule and to the periods in retention, such as "Europe/Berlin".
	// Default: UTC.
	TimeZone string `json:"timeZone,omitempty"`
	// Retention selects the scheduled snapshots that are retained for each volume. If it is unset,
	// snapshots.keep applies as retention.last. A schedule needs one of the two.
	// +optional
	Retention Keep `json:"retention,omitzero"`
}

// TracePolicy sets the default I/O tracing mode of a class, and the modes that users may choose.
type TracePolicy struct {
	// Default applies if a pod specifies no mode: "auto", "every", "slow", "slow:TIME", "off" or
	// "ratio:R" with 0 < R <= 1. Empty means "every".
	Default string `json:"default,omitempty"`
	// Allowed lists what a pod may choose besides the default: "auto", "every", "slow" (any time),
	// "off", "ratio" (any ratio). Unset means all of them; an empty list means the default only.
	// +kubebuilder:validation:items:Enum=auto;every;slow;off;ratio
	Allowed []string `json:"allowed,omitempty"`
	// DirectoryNames lets metrics name directories by their paths instead of their inode numbers.
	DirectoryNames bool `json:"directoryNames,omitempty"`
}

// Engine selects the implementation that serves a volume.
type Engine string

// Volume engines.
const (
	// EngineReplicated serves the volume from the pod's sidecar, with replication, encryption and
	// tracing.
	EngineReplicated Engine = "replicated"
	// EngineLocal bind-mounts a directory of the node's disk, with a quota, into the pod. It has
	// native speed, but no replication, encryption or tracing.
	EngineLocal Engine = "local"
)

// SidecarPolicy configures the sidecar of pods that use a class.
type SidecarPolicy struct {
	// Resources of the sidecar container. Unset means requests of 50m CPU and 64Mi memory, and no
	// limits. If a pod uses several classes, the largest request applies, and the largest limit if
	// all classes set one.
	Resources *SidecarResources `json:"resources,omitempty"`
}

// SidecarResources are Kubernetes quantities of "cpu" and "memory".
type SidecarResources struct {
	Requests map[string]string `json:"requests,omitempty"`
	Limits   map[string]string `json:"limits,omitempty"`
}

// Durability determines when a write becomes durable on a quorum of disks.
type Durability string

// Durability levels.
const (
	// DurabilityFsync makes fsync(2) wait for a quorum of disks. A plain write returns earlier.
	DurabilityFsync Durability = "fsync"
	// DurabilityWrite makes every write wait for a quorum of disks.
	DurabilityWrite Durability = "write"
)

// DirectIO determines how a file system volume serves the O_DIRECT requests of one thread.
type DirectIO string

// Values of DirectIO.
const (
	// DirectIOSerial serves one request at a time, even with libaio or io_uring.
	DirectIOSerial DirectIO = "serial"
	// DirectIOConcurrent serves requests at the application's queue depth. Signals do not interrupt
	// them.
	DirectIOConcurrent DirectIO = "concurrent"
)

// PeerReads determines when the owner of a volume reads from other replicas.
type PeerReads string

// Values of PeerReads.
const (
	// PeerReadsWhenSlow uses other replicas only while the owner's disk is slow even without load.
	PeerReadsWhenSlow PeerReads = "whenSlow"
	// PeerReadsInZone also uses those in the owner's zone while its disk is saturated.
	PeerReadsInZone PeerReads = "inZone"
	// PeerReadsWhenBusy uses all of them while the owner's disk is saturated.
	PeerReadsWhenBusy PeerReads = "whenBusy"
)

// RemoteWrites determines when a write to a remote mount returns.
type RemoteWrites string

// Values of RemoteWrites.
const (
	// RemoteWritesDurable makes every write wait for a quorum of disks.
	RemoteWritesDurable RemoteWrites = "durable"
	// RemoteWritesPipelined makes only fsync(2) wait, as on a local mount.
	RemoteWritesPipelined RemoteWrites = "pipelined"
)

// Sealing determines whether blocks are encrypted (AES-256-GCM) or only checksummed (CRC32C).
type Sealing string

// Values of Sealing.
const (
	SealingOn  Sealing = "on"
	SealingOff Sealing = "off"
)
