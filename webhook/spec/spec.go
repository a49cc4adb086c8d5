// Package spec reads what a pod's annotations ask of Remora into a typed Spec. It is the leaf that the webhook, `remora dev`,
// the sidecar and the command line share: it promises that every value is checked, that nothing is ignored in silence, and that
// all problems of a pod are reported at once. It knows annotations and classes; what a pod's containers do with the volumes is
// the webhook's to check.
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
)

// Domain is the prefix of every annotation of Remora: "remora.dev/KEY" for the pod, "VOLUME.remora.dev/KEY" for a volume.
const Domain = "remora.dev"

// The annotations of a pod.
const (
	// KeyVolumes lists the pod's volumes that Remora provides, separated by commas.
	KeyVolumes = Domain + "/volumes"
	// KeyInject opts a pod out with "false".
	KeyInject = Domain + "/inject"
	// KeyStatus is written by the injector: what it did.
	KeyStatus = Domain + "/status"
)

// The annotations of a volume, after "VOLUME.remora.dev/".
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

// What a Remora volume may take the place of: the values of AttrReplaces.
const (
	SourceClaim    = "claim" // a persistentVolumeClaim of the pod, or a volumeClaimTemplate of its workload
	SourceHostPath = "hostPath"
	SourceNFS      = "nfs"
)

// Spec is what one pod asks for.
type Spec struct {
	// Volumes are in the order of remora.dev/volumes; names are unique.
	Volumes []Volume
	// resources of the sidecar, as the classes of the volumes have them.
	resources corev1.ResourceRequirements
}

// Served returns the volumes that the sidecar serves: all but those of the engine local.
func (s Spec) Served() []Volume {
	return slices.DeleteFunc(slices.Clone(s.Volumes), func(v Volume) bool { return v.Engine == v1alpha1.EngineLocal })
}

// Resources are those of the sidecar: of the classes of the volumes that it serves, the largest requests, and the largest limits
// of what all of them limit. They are empty if no class says anything.
func (s Spec) Resources() corev1.ResourceRequirements { return *s.resources.DeepCopy() }

// Find returns the volume of that name.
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
	// Size in bytes, from MinSize to MaxSize.
	Size int64
	// Class is the name of the VolumeClass whose settings these are.
	Class string
	// Replicas is the number of synchronous copies, at least 1.
	Replicas int
	// Witness adds a voter without content. The Volume object has it; it is not in Flag.
	Witness bool
	// KeepSnapshots is how many snapshots stay, zero for all. It comes with each request, and is not in Flag.
	KeepSnapshots int
	// EvictAbove is how many bytes of content each copy keeps on its disk. Zero is all, and is not in Flag.
	EvictAbove int64
	// Ship is how often the log goes to the bucket, zero for never. ShipKeep is for how long, zero for a day.
	Ship, ShipKeep time.Duration
	// Bucket is not in Flag: see BucketVariable.
	Bucket BucketUse
	// MaxSize is the class's, zero if it has none of its own. It is not in Flag.
	MaxSize int64
	// Sealing says whether what leaves the sidecar's memory is encrypted and authenticated, or checksummed only.
	Sealing v1alpha1.Sealing
	// Engine is what serves the volume.
	Engine v1alpha1.Engine
	Mode   Mode
	// FSType is the file system on the disk in ModeBlock, and empty otherwise.
	FSType string
	Access Access
	Trace  Trace
	// TracePolicy is the class's. It is not in Flag: see TracePolicyVariable.
	TracePolicy *TracePolicy
	// Replaces is the source of the volume in whose place this one comes, empty for none.
	Replaces string
}

// Mode is how a volume is offered to the pod.
type Mode string

// The modes.
const (
	ModeFilesystem Mode = "filesystem" // the sidecar serves files
	ModeBlock      Mode = "block"      // it serves a disk, on which the kernel has ext4 or XFS
)

// Access is who may mount a volume.
type Access string

// ReadWriteOnce is one pod at a time, the only access for now.
const ReadWriteOnce Access = "ReadWriteOnce"

// Voters is how many nodes the volume needs: one for each copy, and one for the witness.
func (v Volume) Voters() int {
	if v.Witness {
		return v.Replicas + 1
	}
	return v.Replicas
}

// Flag returns the volume as the value of the sidecar's --volume flag, for example
// "name=data,size=2147483648,class=default,replicas=1,sealing=on,trace=every". Engine and Access have one value each
// for a sidecar, and Replaces means nothing to it: they are not in it. A block volume has "fs=ext4" or "fs=xfs", too.
// ParseVolumeFlag reads it back.
func (v Volume) Flag() string {
	flag := fmt.Sprintf("name=%s,size=%d,class=%s,replicas=%d,sealing=%s,trace=%s", v.Name, v.Size, v.Class, v.Replicas, v.Sealing, v.Trace)
	if v.Mode == ModeBlock {
		flag += ",fs=" + v.FSType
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
	return flag
}

// ParseVolumeFlag reads what Flag wrote. Every key but fs must be there, once; the order is free.
func ParseVolumeFlag(s string) (Volume, error) {
	v := Volume{Engine: v1alpha1.EngineReplicated, Mode: ModeFilesystem, Access: ReadWriteOnce}
	seen := map[string]bool{}
	for _, field := range strings.Split(s, ",") {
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
		if !slices.Contains(fileSystems(), value) {
			err = fmt.Errorf("fs %q is not %q or %q", value, Ext4, XFS)
		}
	case "evictAbove":
		if v.EvictAbove, err = strconv.ParseInt(value, 10, 64); err == nil && v.EvictAbove < 0 {
			err = fmt.Errorf("evictAbove %d is less than 0", v.EvictAbove)
		}
	case "ship":
		v.Ship, err = positiveDuration(value)
	case "shipKeep":
		v.ShipKeep, err = positiveDuration(value)
	case "trace":
		v.Trace, err = ParseTrace(value)
	default:
		err = fmt.Errorf("unknown key %q; allowed: name, size, class, replicas, sealing, trace, evictAbove, ship, shipKeep, fs", key)
	}
	return err
}
