package v1alpha1

import (
	"cmp"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindVolume is the Kubernetes kind of a Volume, and VolumeResource is its plural resource name.
const (
	KindVolume     = "Volume"
	VolumeResource = "volumes"
)

// VolumeObject is a Volume as stored in Kubernetes. It is namespaced and always updated as a whole,
// so its resourceVersion provides compare-and-swap. Users edit the spec; node plugins and the
// controller write the status.
// +kubebuilder:object:root=true
type VolumeObject struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   VolumeObjectSpec   `json:"spec"`
	Status VolumeObjectStatus `json:"status,omitempty"`

	// Received is the JSON that the object was decoded from, if that has fields of a newer release.
	Received string `json:"-"`
}

// VolumeObjectSpec is the desired state of a volume.
// +kubebuilder:validation:XValidation:rule="has(self.witness) && self.witness ? has(self.replicas) && self.replicas == 2 : !has(self.replicas) || self.replicas in [1, 3, 5]",message="replicas: allowed are 1, 3 and 5, because an even number tolerates no more failures than the odd number below it; 2 requires witness: true"
// +kubebuilder:validation:XValidation:rule="(has(self.witness) && self.witness) == (has(oldSelf.witness) && oldSelf.witness) || (has(self.witness) && self.witness ? !has(oldSelf.replicas) || oldSelf.replicas == 1 : has(self.replicas) && self.replicas == 1)",message="a witness can only be added to a volume with one replica, and only be removed together with the second replica: set replicas to 1 first"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.claim) || has(self.claim)",message="the Volume belongs to a PersistentVolumeClaim, and spec.claim cannot be removed; if a Remora component sent this update, upgrade it"
// +kubebuilder:validation:XValidation:rule="(has(self.readOnly) && self.readOnly) == (has(oldSelf.readOnly) && oldSelf.readOnly)",message="readOnly cannot change: clone the claim with another access mode"
// +kubebuilder:validation:XValidation:rule="has(self.sharing) == has(oldSelf.sharing)",message="sharing cannot change: clone the claim with another StorageClass; if a Remora component sent this update, upgrade it"
// +kubebuilder:validation:XValidation:rule="!has(self.sharing) || !has(self.fs) || self.fs == 'none'",message="sharing: cluster requires mode filesystem or a raw device"
type VolumeObjectSpec struct {
	// Class is the name of the volume's VolumeClass.
	Class string `json:"class"`
	// Size is the capacity in bytes.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:XValidation:rule="self >= oldSelf",message="a volume cannot shrink: create a smaller volume, and copy the files"
	Size int64 `json:"size"`
	// Replicas is the desired number of replicas. It can be changed while the volume is in use. If
	// it is omitted, the volume keeps its current number.
	Replicas int `json:"replicas,omitempty"`
	// Witness adds a voter that stores no content to a volume with two replicas. It can change together
	// with Replicas, from or to one replica.
	Witness bool `json:"witness,omitempty"`
	// Reclaim determines what happens to an annotated volume after its workload is deleted.
	// Default: the value of the class, or Retain.
	// +kubebuilder:validation:Enum=Retain;Delete
	Reclaim Reclaim `json:"reclaim,omitempty"`
	// KeepFor is how long the deletion of the volume can be undone, and how long reclaim Delete
	// waits before it deletes an annotated volume. Default: the value of the class, or 24h.
	// +kubebuilder:validation:MaxLength=24
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]{1,5}[hms])+$')",message="keepFor: allowed are hours, minutes and seconds: write for example 168h for a week"
	KeepFor string `json:"keepFor,omitempty"`
	// RebuildRate limits the bytes per second at which each new replica fetches content. It can be
	// changed during a rebuild. Default: 200Mi.
	// +kubebuilder:validation:MaxLength=8
	// +kubebuilder:validation:XValidation:rule="self.matches('^[1-9][0-9]{0,5}[MG]i$')",message="rebuildRate: allowed is a whole number of Mi or Gi per second, at least 1Mi, because a rebuild must finish: write for example 200Mi"
	RebuildRate Rate `json:"rebuildRate,omitempty"`
	// Limits overrides the I/O limits of the class; an unset field keeps the value of the class. It
	// can be changed while the volume is in use. For a claim with a VolumeAttributesClass, the
	// controller sets it.
	// +optional
	Limits IOLimits `json:"limits,omitzero"`
	// Claim is the PersistentVolumeClaim that the volume belongs to or last belonged to. Pods can
	// then use the volume only through that claim, and the PersistentVolume's reclaim policy applies
	// instead of Reclaim.
	// +kubebuilder:validation:MaxLength=253
	Claim string `json:"claim,omitempty"`
	// FS is the file system with which a volume that was provisioned for a claim is formatted in
	// block mode, or "none" for a raw device. It is empty in filesystem mode, and for a volume that
	// was created from annotations.
	// +kubebuilder:validation:Enum=ext4;xfs;none
	FS string `json:"fs,omitempty"`
	// From is the snapshot or point in time from which a claim's volume is restored at its first
	// mount.
	// +kubebuilder:validation:MaxLength=1024
	From string `json:"from,omitempty"`
	// ReadOnly marks the volume of a ReadOnlyMany claim. It has no replicas and no owner, and each
	// pod reads the snapshot in From.
	ReadOnly bool `json:"readOnly,omitempty"`
	// Sharing is "cluster" for the volume of a ReadWriteMany claim that pods on any node can mount.
	// +kubebuilder:validation:Enum=cluster
	Sharing Sharing `json:"sharing,omitempty"`
}

// ID returns the volume's permanent ID, which is the UID of its first Volume object.
func (o *VolumeObject) ID() string { return cmp.Or(o.Status.ID, string(o.UID)) }

// VolumeObjectStatus is the shared state of a volume: its members, epoch and owner.
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.phase) || oldSelf.phase != 'Ready' || has(self.phase) && self.phase in ['Ready', 'Deleted'] || has(self.standby) && has(self.standby.demotions) && (!has(oldSelf.standby) || !has(oldSelf.standby.demotions) || self.standby.demotions > oldSelf.standby.demotions)",message="a Ready volume cannot return to an earlier phase: empty replicas would be mistaken for its content"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.epoch) || has(self.epoch) && self.epoch >= oldSelf.epoch",message="the epoch cannot decrease: two owners would get the same epoch"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.revert) || !has(oldSelf.revert.phase) || !(oldSelf.revert.phase in ['Saving', 'Verifying', 'Writing']) || has(self.revert)",message="the volume is being reverted, and status.revert cannot be removed; if a Remora component sent this update, upgrade it"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.importedFrom) || has(self.importedFrom)",message="status.importedFrom cannot be removed; if a Remora component sent this update, upgrade it"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.standby) || !has(oldSelf.standby.role) || has(self.standby)",message="another cluster may have this volume, and status.standby cannot be removed; if a Remora component sent this update, upgrade it"
type VolumeObjectStatus struct {
	// ID identifies the volume to its replicas and its encryption key. It is preserved when the
	// volume is undeleted, or when a node recreates a lost object.
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="the volume ID is immutable"
	ID string `json:"id,omitempty"`

	ClusterStatus `json:",inline"`

	// Generation counts the changes of the members, the owner and the operations. Requests such as
	// accept-loss name it. It is unrelated to metadata.generation.
	// +optional
	Generation uint64 `json:"generation"`
	// Group is the ID of the Raft group. For a volume with standbys, it is also this site's token.
	Group string `json:"group,omitempty"`
	// KeyID identifies the encryption key. It is empty if encryption is off, or no key has been
	// chosen yet.
	KeyID string `json:"keyID,omitempty"`
	// Phase is empty until the first replicas exist, and then Bootstrapping, Ready or Deleted. It
	// is empty again once the volume has become a standby.
	Phase Phase `json:"phase,omitempty"`
	// Replicas is the number of replicas that the volume is being brought to. 0 means 1.
	Replicas int `json:"replicas,omitempty"`
	// Grouped is set if the volume uses the multi-replica protocol even with one replica.
	Grouped bool `json:"grouped,omitempty"`
	// Nodes lists the desired nodes of the replicas and the witness. It is empty while the volume
	// does not use the multi-replica protocol.
	Nodes []string `json:"nodes,omitempty"`
	// Witness is the node of the witness, if there is one.
	Witness string `json:"witness,omitempty"`
	// Members lists the replicas that exist. The Raft leader records membership changes here.
	// +listType=map
	// +listMapKey=replica
	Members []Member `json:"members,omitempty"`
	// ConfIndex is the log index of the newest membership change that Members reflects.
	ConfIndex uint64 `json:"confIndex,omitempty"`
	// Survivor is the replica that continues alone after an administrator accepted data loss. It is
	// cleared once that replica has done so.
	Survivor string `json:"survivor,omitempty"`
	// Epoch is the highest epoch that has been granted to an owner.
	Epoch uint64 `json:"epoch,omitempty"`
	// Incarnation is the highest incarnation that has been granted to an owner's process.
	// +kubebuilder:validation:Format=int64
	Incarnation uint32 `json:"incarnation,omitempty"`
	// OwnerPod is the pod that was last granted the volume. It may have ended. A volume with
	// sharing "cluster" has none.
	OwnerPod string `json:"ownerPod,omitempty"`
	// OwnerUID is the UID of that pod, or a value that matches no pod after the volume was taken
	// from it.
	OwnerUID string `json:"ownerUID,omitempty"`
	// OwnerNode is the node of the sidecar or keeper that owns the volume, or last owned it.
	OwnerNode string `json:"ownerNode,omitempty"`
	// AssignedNode is the node of the newest pod with a local mount. It is cleared while a keeper
	// serves remote mounts. While the volume has no replica, it can instead be the node whose
	// keeper creates the first one or maintains a standby.
	AssignedNode string `json:"assignedNode,omitempty"`
	// AssignedDisk is the disk directory that was assigned to the newest pod. It is empty if that
	// pod has a remote mount.
	AssignedDisk string `json:"assignedDisk,omitempty"`
	// FSType is the file system of a formatted block volume: ext4, xfs, or none for a raw device.
	FSType string `json:"fsType,omitempty"`
	// EvictAbove is how many bytes of content each replica keeps on its disk. 0 means no limit.
	EvictAbove int64 `json:"evictAbove,omitempty"`
	// RestoredFrom is not empty if the volume must not start empty. It usually names a snapshot.
	RestoredFrom string `json:"restoredFrom,omitempty"`
	// EvictAfterSeconds is evictAfter of the class, once it applies to the volume.
	EvictAfterSeconds int64 `json:"evictAfterSeconds,omitempty"`
	// Remote means that the pod in OwnerPod has a remote mount, and is the only client. A keeper then owns
	// the volume, and OwnerNode is that keeper's node.
	Remote bool `json:"remote,omitempty"`
	// Clients lists the pods with remote mounts. It may include pods that have just ended.
	// +kubebuilder:validation:MaxItems=128
	Clients []Client `json:"clients,omitempty"`
	// OwnerSettings holds the settings of the class with which a keeper serves remote mounts, as they
	// were when the newest pod started.
	// +kubebuilder:validation:MaxLength=8192
	OwnerSettings string `json:"ownerSettings,omitempty"`
}

// Volume converts the object to the form that sidecars use.
func (o *VolumeObject) Volume() Volume {
	return Volume{
		Generation: o.Status.Generation, UID: o.ID(), Namespace: o.Namespace, Name: o.Name, Class: o.Spec.Class, Size: o.Spec.Size,
		Group: o.Status.Group, KeyID: o.Status.KeyID, Phase: o.Status.Phase, Members: o.Status.Members, Epoch: o.Status.Epoch,
		Replicas: o.Status.Replicas, Grouped: o.Status.Grouped, Nodes: o.Status.Nodes, Witness: o.Status.Witness, ConfIndex: o.Status.ConfIndex, Survivor: o.Status.Survivor,
		Incarnation: o.Status.Incarnation, OwnerPod: o.Status.OwnerPod, OwnerUID: o.Status.OwnerUID, OwnerNode: o.Status.OwnerNode,
		AssignedNode: o.Status.AssignedNode, AssignedDisk: o.Status.AssignedDisk, FSType: o.Status.FSType,
		EvictAbove: o.Status.EvictAbove, RestoredFrom: o.Status.RestoredFrom,
		EvictAfter: time.Duration(o.Status.EvictAfterSeconds) * time.Second,
		Shared:     o.Shared(), Clients: o.Status.Clients, OwnerSettings: o.Status.OwnerSettings, Remote: o.Status.Remote,
		Format: o.Status.Format,
		Revert: o.RevertTask(), Standby: o.Status.Standby.Keeper,
	}
}

// Set updates the object from v, except for its name, namespace and UID.
func (o *VolumeObject) Set(v Volume) {
	o.APIVersion, o.Kind = APIVersion, KindVolume
	o.Spec.Class, o.Spec.Size = v.Class, v.Size
	if v.Shared {
		o.Spec.Sharing = SharingCluster
	}
	if v.OwnerUID != o.Status.OwnerUID {
		o.Status.Summary.Pod, o.Status.Summary.Node = v.OwnerPod, v.OwnerNode
		if v.Remote && len(v.Clients) > 0 {
			o.Status.Summary.Node = v.Clients[0].Node
		}
	}
	if task := o.RevertTask(); v.Reverting() && task.ID == v.Revert.ID && task.Phase == v.Revert.Phase {
		o.Status.Revert.Keeper = v.Revert.Report
	}
	o.Status.Standby.Keeper.Report = v.Standby.Report
	defer o.summarize()
	o.Status = VolumeObjectStatus{
		ID: o.ID(), ClusterStatus: o.Status.ClusterStatus,
		Generation: v.Generation, Group: v.Group, KeyID: v.KeyID, Phase: v.Phase, Members: v.Members, Epoch: v.Epoch,
		Replicas: v.Replicas, Grouped: v.Grouped, Nodes: v.Nodes, Witness: v.Witness, ConfIndex: v.ConfIndex, Survivor: v.Survivor,
		Incarnation: v.Incarnation, OwnerPod: v.OwnerPod, OwnerUID: v.OwnerUID, OwnerNode: v.OwnerNode,
		AssignedNode: v.AssignedNode, AssignedDisk: v.AssignedDisk, FSType: v.FSType, EvictAbove: v.EvictAbove,
		RestoredFrom: v.RestoredFrom, EvictAfterSeconds: int64(v.EvictAfter / time.Second),
		Clients: v.Clients, OwnerSettings: v.OwnerSettings, Remote: v.Remote,
	}
}

// FSNone is the file system of a raw device, which a claim requests with volumeMode: Block.
const FSNone = "none"

// Raw reports whether pods get the volume as a block device.
func (o *VolumeObject) Raw() bool { return o.Spec.FS == FSNone }
