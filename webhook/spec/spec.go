// Package spec parses a pod's Remora annotations into a typed Spec. It is shared by the webhook,
// `remora dev`, the sidecar and the command line. It validates every value, never ignores a setting
// silently, and reports all problems of a pod at once. It covers annotations and classes. Package
// webhook checks how the pod's containers use the volumes.
//
// A pod volume is an entry in the pod's spec.volumes, and a Volume is the API object that holds its
// state. A class is a validated VolumeClass. A slot is the stable identity by which a replacement
// pod finds its predecessor's Volumes. The injector is the code that adds the sidecar to a pod, in
// the admission webhook or in `remora inject`.
package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/membudget"
)

// Domain is the prefix of all Remora annotations: "remora.dev/KEY" for a pod and
// "VOLUME.remora.dev/KEY" for a volume.
const Domain = "remora.dev"

// Annotations that apply to the whole pod.
const (
	// KeyVolumes lists the pod's volumes that Remora provides, separated by commas.
	KeyVolumes = Domain + "/volumes"
	// KeyInject opts a pod out of injection when it is set to "false".
	KeyInject = Domain + "/inject"
	// KeyPort replaces the port on which the sidecar serves its status and metrics.
	KeyPort = Domain + "/port"
	// KeyStatus is written by the injector and records the changes that it made.
	KeyStatus = Domain + "/status"
)

// Annotations that apply to one volume. Each name follows the prefix "VOLUME.remora.dev/".
const (
	AttrSize     = "size"
	AttrClass    = "class"
	AttrMode     = "mode"
	AttrFS       = "fs"
	AttrAccess   = "access"
	AttrTrace    = "trace"
	AttrReplaces = "replaces"
	AttrFrom     = "from"
)

// Volume types that a Remora volume can replace. These are the values of AttrReplaces.
const (
	SourceClaim    = "claim" // a persistentVolumeClaim of the pod, or a volumeClaimTemplate of its workload
	SourceHostPath = "hostPath"
	SourceNFS      = "nfs"
)

// Spec describes the Remora volumes that one pod requests.
type Spec struct {
	// Volumes are in the order of remora.dev/volumes; names are unique.
	Volumes []Volume
	// Provisioned lists the pod's claims. Parse leaves it empty; see WithProvisioned.
	Provisioned []Provisioned
	// Port is the value of KeyPort, or zero.
	Port int32
	// classResources are the sidecar resources that the class of each volume sets.
	classResources []corev1.ResourceRequirements
	// claims counts the entries of Provisioned whose class is known.
	claims membudget.Sidecar
}

// Memory returns the volumes that need memory in the sidecar.
func (s Spec) Memory() membudget.Sidecar {
	all := s.claims
	for _, v := range s.Served() {
		all.Add(v.Ship > 0)
	}
	return all
}

// Served returns the volumes that the sidecar serves, which are all except those of the local
// engine.
func (s Spec) Served() []Volume {
	return slices.DeleteFunc(slices.Clone(s.Volumes), func(v Volume) bool { return v.Engine == v1alpha1.EngineLocal })
}

// Resources returns the sidecar's resources: the largest requests among the classes of the served
// volumes, and the largest limit for each resource that all of those classes limit. The result is
// empty if no class sets resources.
func (s Spec) Resources() corev1.ResourceRequirements {
	return *new(largest(s.classResources)).DeepCopy()
}

// Find returns the volume with the given name.
func (s Spec) Find(name string) (Volume, bool) {
	for _, v := range s.Volumes {
		if v.Name == name {
			return v, true
		}
	}
	return Volume{}, false
}

// Volume is one volume of a pod.
type Volume struct {
	// Name is the pod volume's name, a DNS label.
	Name string
	// Size is in bytes, from MinSize to MaxSize.
	Size int64
	// Class is the name of the VolumeClass that supplied these settings.
	Class string
	// Replicas is the number of synchronous replicas, at least 1.
	Replicas int
	// Witness adds a voter that stores no data. It is recorded in the Volume object, not in Flag.
	Witness bool
	// KeepSnapshots is the number of snapshots retained, or zero for all. It is sent with each
	// snapshot request and is not in Flag.
	KeepSnapshots int
	// EvictAbove is the number of bytes of data that each replica keeps on its disk. Zero means no
	// limit and is omitted from Flag.
	EvictAbove int64
	// Ship is the interval at which the log is uploaded to the bucket, and zero disables log
	// shipping. ShipKeep is the retention of the shipped log, and zero means one day.
	Ship, ShipKeep time.Duration
	Standby        Standby
	// Bucket is passed to the sidecar in BucketVariable, not in Flag.
	Bucket BucketUse
	// MaxSize is the maximum size of the class, or zero if the class sets none. It is not in Flag.
	MaxSize int64
	// Sealing selects whether data that leaves the sidecar's memory is encrypted and authenticated,
	// or only checksummed.
	Sealing v1alpha1.Sealing
	// SyncWrites is set for durability "write". It is in Flag, so that a release without the setting
	// refuses the volume instead of ignoring the guarantee.
	SyncWrites bool
	// ConcurrentDirectIO is set for directIO "concurrent".
	ConcurrentDirectIO bool
	// SerialDirectIO is set for directIO "serial". If neither is set, the sidecar chooses.
	SerialDirectIO bool
	// BalanceReads is set for peerReads "whenBusy", and LocalReads for "whenSlow".
	BalanceReads, LocalReads bool
	// PipelineWrites is set for remoteWrites "pipelined".
	PipelineWrites bool
	// Limits are the I/O limits of the class. In node mode, the sidecar follows the Volume's status
	// instead, so that they can change.
	Limits v1alpha1.IOLimits
	// Engine selects the implementation that serves the volume.
	Engine v1alpha1.Engine
	Mode   Mode
	// FSType is the file system on the block device in ModeBlock, and is empty otherwise.
	FSType string
	Access Access
	Trace  Trace
	// TracePolicy comes from the class. It is passed to the sidecar in TracePolicyVariable, not in
	// Flag.
	TracePolicy *TracePolicy
	// Replaces is the type of the pod volume that this volume replaces, or empty.
	Replaces string
	// Claim is the name of the PersistentVolumeClaim that the volume is provisioned for, or empty.
	// It is not in Flag.
	Claim string
	// SharedVolume is the name of the Volume object if it is shared across nodes, so that the pod has a
	// remote mount. It is in Flag, so that a release without remote mounts refuses the volume.
	SharedVolume string
	// MayBeRemote is set for locality "preferred". It is in Flag for the same reason.
	MayBeRemote bool
	// Remote means that the pod is the only client of a remote mount. Only dev mode puts it in Flag. In a
	// cluster, the node plugin tells the sidecar.
	Remote bool
}

// Mode is how a volume is presented to the pod.
type Mode string

// The volume modes.
const (
	ModeFilesystem Mode = "filesystem" // the sidecar serves a FUSE file system
	ModeBlock      Mode = "block"      // the sidecar serves a block device with ext4 or XFS
)

// Access is the access mode of a volume.
type Access string

// ReadWriteOnce allows one pod at a time. It is currently the only access mode.
const ReadWriteOnce Access = "ReadWriteOnce"

// Voters returns the number of nodes that the volume needs: one per replica, plus one for a
// witness.
func (v Volume) Voters() int {
	if v.Witness {
		return v.Replicas + 1
	}
	return v.Replicas
}

// Flag returns the volume as the value of the sidecar's --volume flag, for example
// "name=data,size=2147483648,class=default,replicas=1,sealing=on,trace=every". A block volume adds
// "fs=ext4" or "fs=xfs". Engine and Access are omitted because a sidecar supports only one value of
// each, and Replaces because the sidecar does not need it. ParseVolumeFlag is the inverse.
func (v Volume) Flag() string {
	flag := fmt.Sprintf("name=%s,size=%d,class=%s,replicas=%d,sealing=%s,trace=%s", v.Name, v.Size, v.Class, v.Replicas, v.Sealing, v.Trace)
	if v.Mode == ModeBlock {
		flag += ",fs=" + v.FSType
	}
	if v.SyncWrites {
		flag += ",durability=" + string(v1alpha1.DurabilityWrite)
	}
	if v.ConcurrentDirectIO {
		flag += ",directIO=" + string(v1alpha1.DirectIOConcurrent)
	} else if v.SerialDirectIO {
		flag += ",directIO=" + string(v1alpha1.DirectIOSerial)
	}
	if v.BalanceReads {
		flag += ",peerReads=" + string(v1alpha1.PeerReadsWhenBusy)
	} else if v.LocalReads {
		flag += ",peerReads=" + string(v1alpha1.PeerReadsWhenSlow)
	}
	if v.PipelineWrites {
		flag += ",remoteWrites=" + string(v1alpha1.RemoteWritesPipelined)
	}
	if v.EvictAbove > 0 {
		flag += fmt.Sprintf(",evictAbove=%d", v.EvictAbove)
	}
	if v.Ship > 0 {
		flag += ",ship=" + v.Ship.String()
	}
	if v.ShipKeep > 0 {
		flag += ",shipKeep=" + v.ShipKeep.String()
	}
	if v.Standby.Enabled { // a sidecar that does not know the fence rejects the key
		flag += ",standby=" + v.Standby.String()
	}
	if v.SharedVolume != "" {
		flag += ",shared=" + v.SharedVolume
	}
	if v.Remote {
		flag += ",locality=" + localityRemote
	} else if v.MayBeRemote {
		flag += ",locality=" + string(v1alpha1.LocalityPreferred)
	}
	return flag + limitsFlag(v.Limits)
}

// ParseVolumeFlag parses the output of Flag. Keys may appear in any order, but only once. The keys
// name, size, class, replicas, sealing and trace are required.
func ParseVolumeFlag(s string) (Volume, error) {
	v := Volume{Engine: v1alpha1.EngineReplicated, Mode: ModeFilesystem, Access: ReadWriteOnce}
	seen := map[string]bool{}
	for field := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(field, "=")
		if !ok || seen[key] {
			return Volume{}, fmt.Errorf("--volume %q: %q is not KEY=VALUE or repeats a key", s, field)
		}
		seen[key] = true
		if err := v.setFlag(key, value); err != nil {
			return Volume{}, fmt.Errorf("--volume %q: %w", s, err)
		}
	}
	for _, key := range []string{"name", "size", "class", "replicas", "sealing", "trace"} {
		if !seen[key] {
			return Volume{}, fmt.Errorf("--volume %q: %s= is missing", s, key)
		}
	}
	return v, nil
}

func (v *Volume) setFlag(key, value string) (err error) {
	switch key {
	case "name":
		v.Name = value
		if len(validation.IsDNS1123Label(value)) > 0 {
			err = fmt.Errorf("name %q is not a DNS label", value)
		}
	case "size":
		v.Size, err = strconv.ParseInt(value, 10, 64)
		if err == nil && (v.Size < MinSize || v.Size > MaxSize) {
			err = fmt.Errorf("size %d is not between %d and %d", v.Size, int64(MinSize), int64(MaxSize))
		}
	case "class":
		v.Class = value
		if len(validation.IsDNS1123Subdomain(value)) > 0 {
			err = fmt.Errorf("class %q is not a valid class name", value)
		}
	case "replicas":
		v.Replicas, err = strconv.Atoi(value)
		if err == nil && v.Replicas < 1 {
			err = fmt.Errorf("replicas %d is less than 1", v.Replicas)
		}
	case "sealing":
		v.Sealing = v1alpha1.Sealing(value)
		if v.Sealing != v1alpha1.SealingOn && v.Sealing != v1alpha1.SealingOff {
			err = fmt.Errorf("sealing %q is not %q or %q", value, v1alpha1.SealingOn, v1alpha1.SealingOff)
		}
	case "fs":
		v.Mode, v.FSType = ModeBlock, value
		if !slices.Contains(fileSystems(), value) && !v.Raw() {
			err = fmt.Errorf("fs %q is not %q, %q or %q", value, Ext4, XFS, v1alpha1.FSNone)
		}
	case "durability":
		v.SyncWrites, err = parseChoice(key, value, v1alpha1.DurabilityFsync, v1alpha1.DurabilityWrite)
	case "directIO":
		v.ConcurrentDirectIO, err = parseChoice(key, value, v1alpha1.DirectIOSerial, v1alpha1.DirectIOConcurrent)
		v.SerialDirectIO = !v.ConcurrentDirectIO
	case "peerReads":
		if value != string(v1alpha1.PeerReadsInZone) {
			v.BalanceReads, err = parseChoice(key, value, v1alpha1.PeerReadsWhenSlow, v1alpha1.PeerReadsWhenBusy)
			v.LocalReads = !v.BalanceReads
		}
	case "remoteWrites":
		v.PipelineWrites, err = parseChoice(key, value, v1alpha1.RemoteWritesDurable, v1alpha1.RemoteWritesPipelined)
	case "iops", "bandwidth":
		err = v.setLimitFlag(key, value)
	case "evictAbove":
		if v.EvictAbove, err = strconv.ParseInt(value, 10, 64); err == nil && v.EvictAbove < 0 {
			err = fmt.Errorf("evictAbove %d is less than 0", v.EvictAbove)
		}
	case "ship":
		v.Ship, err = positiveDuration(value)
	case "standby":
		v.Standby, err = parseStandby(value)
	case "shipKeep":
		v.ShipKeep, err = positiveDuration(value)
	case "locality":
		err = v.setLocalityFlag(value)
	case "shared":
		if v.SharedVolume = value; len(validation.IsDNS1123Subdomain(value)) > 0 {
			err = fmt.Errorf("shared %q is not the name of a Volume", value)
		}
	case "trace":
		v.Trace, err = ParseTrace(value)
	default:
		err = fmt.Errorf("unknown key %q; allowed: name, size, class, replicas, sealing, trace, evictAbove, ship, "+
			"shipKeep, fs, durability, directIO, peerReads, remoteWrites, iops, bandwidth, shared, locality, standby", key)
	}
	return err
}
