package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// acquireTries limits the attempts to acquire Volumes when Volume updates conflict.
const acquireTries = 5

// acquirer is a pod that acquires Volumes, with the details that are recorded in those Volumes.
type acquirer struct {
	podID
	pod                    *corev1.Pod
	namespace              *corev1.Namespace
	workload, namespaceUID string
	replacedClaims         map[string]string // see spec.ReplacedClaims
}

// acquire assigns the Volumes of one slot to the pod. In order of preference, the slot is one that
// the pod already owns, an existing slot whose pod is gone, or a new slot. acquire never creates a
// Volume while a free Volume that the pod could use is bound to another node. It examines
// the slots after a missing one too, because users can delete the Volumes of any slot.
func (ad *admitter) acquire(ctx context.Context, id acquirer, slots []string, want []spec.Volume) (*admission, error) {
	var err error
	for range acquireTries {
		var a *admission
		if a, err = ad.tryAcquire(ctx, id, slots, want); err == nil || !errors.Is(err, kube.ErrConflict) {
			return a, err
		}
	}
	return nil, status.Errorf(codes.Unavailable, "acquire the volumes of pod %s/%s: %v", id.Namespace, id.Name, err)
}

// slot describes the Volumes whose names share one slot suffix.
type slot struct {
	name      string
	objects   []*v1alpha1.VolumeObject // an entry is nil if that Volume does not exist yet
	mine      bool                     // this pod already owns one of the Volumes
	near      bool                     // one of the Volumes has a replica on this node
	missing   bool                     // none of the Volumes exists
	busy      *refusal                 // set if another live pod owns one of the Volumes
	elsewhere error                    // set if a Volume's only replica is on another node
	remote    []string                 // for each Volume, the result of whyRemote
}

func (s *slot) isRemote(i int) bool { return i < len(s.remote) && s.remote[i] != "" }

func (ad *admitter) tryAcquire(ctx context.Context, id acquirer, slots []string, want []spec.Volume) (*admission, error) {
	var here, missing *slot
	var busy *refusal
	var elsewhere error
	for _, name := range slots {
		s, err := ad.readSlot(ctx, id, name, want)
		if err != nil {
			return nil, err
		}
		switch {
		case s.busy != nil:
			if busy == nil || s.busy.terminating {
				busy = s.busy
			}
		case s.elsewhere != nil:
			elsewhere = s.elsewhere
		case s.mine:
			return ad.acquireSlot(ctx, id, s, want)
		case s.missing && missing == nil:
			missing = s
		case !s.missing && (here == nil || s.near && !here.near):
			here = s
		}
	}
	switch {
	case here != nil:
		return ad.acquireSlot(ctx, id, here, want)
	case elsewhere != nil:
		return nil, elsewhere
	case missing != nil:
		return ad.acquireSlot(ctx, id, missing, want)
	}
	return nil, busy
}

// readSlot reads the Volumes of a slot and classifies the slot.
func (ad *admitter) readSlot(ctx context.Context, id acquirer, name string, want []spec.Volume) (*slot, error) {
	s := &slot{name: name, missing: true}
	for _, v := range want {
		o, err := ad.readVolume(ctx, id.Namespace, v.Name+"-"+name)
		if errors.Is(err, kube.ErrNotFound) {
			if err := ad.checkStranded(id.namespace, v.Name+"-"+name); err != nil {
				return nil, err
			}
			s.objects = append(s.objects, nil)
			continue
		}
		if err != nil {
			return nil, unavailable("read Volume "+v.Name+"-"+name, err)
		}
		if err := checkOperations(o, id.UID); err != nil { // another slot could be a new, empty volume
			return nil, err
		}
		s.objects, s.missing = append(s.objects, o), false
		s.near = s.near || volume.HasMember(new(o.Volume()), ad.cfg.Node)
		switch owner, err := liveOwner(ctx, ad.cfg.API, id.podID, o); {
		case err != nil:
			return nil, err
		case o.Status.OwnerUID == id.UID:
			s.mine = true
		case owner != nil:
			s.busy = &refusal{reason: "VolumeBusy", terminating: owner.DeletionTimestamp != nil,
				err: status.Errorf(codes.FailedPrecondition, "Volume %s is in use by pod %s; only one pod can use "+
					"a volume at a time, so this pod starts after the other is deleted "+
					"(a Deployment needs strategy Recreate)", o.Name, o.Status.OwnerPod)}
		default:
			s.busy = cmp.Or(s.busy, ad.checkWrittenBack(ctx, o))
		}
		if node := volume.Bound(new(o.Volume())); node != "" && node != ad.cfg.Node && !ad.mayBeRemote(id.pod, v) {
			s.elsewhere = ad.elsewhere(o, node)
		}
		if o.Spec.Claim != "" && o.Status.OwnerUID != id.UID {
			return nil, refuse("VolumeRefused", codes.FailedPrecondition, "Volume %s belongs to claim %s; fix: mount "+
				"that claim instead of listing %s in %s", o.Name, o.Spec.Claim, v.Name, spec.KeyVolumes)
		}
	}
	return s, nil
}

func (ad *admitter) elsewhere(o *v1alpha1.VolumeObject, node string) error {
	return refuse("VolumeElsewhere", codes.FailedPrecondition,
		"the only replica of Volume %s is on node %s, but the pod was scheduled on %s; "+
			"once the replica's node is available, delete the pod so that it is rescheduled",
		o.Name, node, ad.cfg.Node)
}

// liveOwner returns the pod, other than id, that owns the Volume and may still use it. It returns
// nil if there is no such pod.
func liveOwner(ctx context.Context, api Objects, id podID, o *v1alpha1.VolumeObject) (*corev1.Pod, error) {
	if o.Status.OwnerUID == "" || o.Status.OwnerUID == id.UID {
		return nil, nil
	}
	return livePod(ctx, api, podID{id.Namespace, o.Status.OwnerPod, o.Status.OwnerUID})
}

// livePod returns a pod, or nil if it has ended or no longer exists.
func livePod(ctx context.Context, api Objects, id podID) (*corev1.Pod, error) {
	pod, err := api.Pod(ctx, id.Namespace, id.Name)
	if errors.Is(err, kube.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, unavailable("read pod "+id.Name, err)
	}
	if string(pod.UID) != id.UID || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return nil, nil
	}
	return pod, nil
}

// acquireSlot acquires the Volumes of a slot with one compare-and-swap each, and creates any that are
// missing. After a failure, the pod keeps the Volumes already acquired, and the next attempt finds
// them.
func (ad *admitter) acquireSlot(ctx context.Context, id acquirer, s *slot, want []spec.Volume) (*admission, error) {
	s.remote = make([]string, len(want))
	want, declined := ad.limitGrowth(id.podID, s, want)
	for i, v := range want {
		var err error
		if s.remote[i], err = ad.whyRemote(ctx, id.pod, s.objects[i], v); err != nil {
			return nil, err
		}
		if err := ad.check(ctx, id.Namespace, s.objects[i], v, s.isRemote(i)); err != nil {
			return nil, err
		}
		if err := ad.checkRestored(ctx, id.pod, s.objects[i], v, v.Name+"-"+s.name); err != nil {
			return nil, err
		}
		if o := s.objects[i]; o == nil || o.Status.Phase == v1alpha1.VolumePending {
			if err := ad.checkSoleReplacement(ctx, id, v.Name, v.Name+"-"+s.name); err != nil {
				return nil, err
			}
		}
	}
	disks, err := ad.chooseDisks(ctx, id.Namespace, s, want)
	if err != nil {
		return nil, err
	}
	if err := ad.reserve(ctx, id.namespace, s, want); err != nil {
		ad.disks.returnUnassigned(id.Namespace, want, disks)
		return nil, err
	}
	a, ungranted, deadline := &admission{}, error(nil), time.Now().Add(growthTimeout)
	for i, v := range want {
		o := s.objects[i]
		if o == nil {
			o = ad.newObject(id.Namespace, s.name, v, disks[i])
		} else if volume.IsPlaceholder(o) {
			fresh := ad.newObject(id.Namespace, s.name, v, disks[i]).Status
			fresh.ID, fresh.Generation, fresh.Grants, fresh.ProposedBy = o.Status.ID, o.Status.Generation, o.Status.Grants, ""
			o.Status = fresh
		}
		requested := ad.requestGrowth(o, v.Size)
		if requested {
			v.Size, declined[i] = previousRequest(o), v.Size
		}
		recordRequest(o, v)
		recordReplacedClaim(o, id.replacedClaims[v.Name])
		granted := admitted{Volume: v.Name, Name: o.Name, Size: max(v.Size, o.Spec.Size), Disk: disks[i], Local: isLocal(v),
			Block: v.Mode == spec.ModeBlock, StartsEmpty: v.Bucket.From == "", Remote: s.isRemote(i), OwnerSettings: ad.settingsIfRemote(v),
			DeclinedSize: declined[i]}
		if !granted.Local {
			granted.Settings = podsocket.NewClaim(want[i])
		}
		if o, err = ad.acquireAs(ctx, id, o, granted, s.remote[i]); err != nil {
			// Reuse the directories only after a definite rejection. After other errors, the write
			// may have succeeded.
			if errors.Is(err, kube.ErrRefused) {
				ad.disks.returnUnassigned(id.Namespace, want[i:], disks[i:])
			}
			return nil, err
		}
		if requested && ad.awaitGrowth(ctx, id.podID, o, want[i], deadline) {
			granted.Size, granted.DeclinedSize = want[i].Size, 0
		}
		if err := checkDisk(v, disks[i]); err != nil && !granted.Remote {
			return nil, status.Errorf(codes.Internal, "Volume %s: %v", o.Name, err)
		}
		if s.objects[i] == nil {
			if err := ad.checkSoleReplacement(ctx, id, v.Name, o.Name); err != nil {
				return nil, err
			}
		}
		ad.warnOfClass(id.podID, o, v)
		granted.Replica = !granted.Remote && volume.HasMember(new(o.Volume()), ad.cfg.Node)
		a.Volumes, ungranted = append(a.Volumes, granted), cmp.Or(ungranted, ad.checkGrant(o))
	}
	if ungranted != nil { // the controller deletes a proposal that it refuses, so none may get data
		return nil, ungranted
	}
	return a, nil
}

// acquireAs makes the pod the owner of a Volume, with a replica on this node or with a remote mount.
func (ad *admitter) acquireAs(ctx context.Context, by acquirer, o *v1alpha1.VolumeObject, v admitted, whyRemote string,
) (*v1alpha1.VolumeObject, error) {
	if v.Remote {
		return ad.acquireRemotely(ctx, by, o, v, whyRemote)
	}
	return ad.acquireVolume(ctx, by, o, v)
}

func isLocal(v spec.Volume) bool { return v.Engine == v1alpha1.EngineLocal }

// newObject builds the object for a new Volume. A Volume of engine local is only a directory, so it
// starts out Ready.
func (ad *admitter) newObject(namespace, slot string, v spec.Volume, disk string) *v1alpha1.VolumeObject {
	o := volume.NewObject(namespace, v.Name+"-"+slot, v.Class, v.Size, v.Replicas)
	for key, value := range map[string]string{spec.Domain + "/volume": v.Name, v1alpha1.LabelSlot: slot} {
		if len(validation.IsValidLabelValue(value)) == 0 {
			metav1.SetMetaDataLabel(&o.ObjectMeta, key, value)
		}
	}
	// Otherwise the volume gets its replicas later: after the manifests are upgraded, or after its
	// restore.
	if ad.replicas != nil && v.Bucket.From == "" {
		o.Status.Replicas = o.Spec.Replicas
	}
	if ad.cfg.Confinement != nil {
		o.Status.ProposedBy = ad.cfg.Node
	}
	if isLocal(v) {
		o.Status.Phase = v1alpha1.VolumeReady
		o.Status.Members = []v1alpha1.Member{{Replica: volume.NewID(), Node: ad.cfg.Node, Disk: disk, Role: v1alpha1.RoleVoter}}
	}
	return o
}

// check returns an error if the pod may not use the Volume as requested. o is nil for a new Volume.
func (ad *admitter) check(ctx context.Context, namespace string, o *v1alpha1.VolumeObject, v spec.Volume, remote bool) error {
	if err := cmp.Or(ad.checkMode(ctx, namespace, o, v), ad.checkGrant(o)); err != nil {
		return err
	}
	switch {
	case o != nil && o.DeletionTimestamp != nil:
		return refuse("VolumeDeleted", codes.FailedPrecondition, "Volume %s is being deleted", o.Name)
	case o != nil && o.Status.Phase == v1alpha1.VolumeDeleted:
		return refuse("VolumeDeleted", codes.FailedPrecondition, "the only replica of Volume %s was deleted on "+
			"request, with all its data; to start with an empty volume of the same name: "+
			"kubectl delete volumes.remora.dev %[1]s", o.Name)
	case o != nil && o.Shared(): // the pod needs no replica
		return nil
	case o != nil && new(o.Volume()).UsesReplicaGroup() && ad.replicas == nil:
		return refuse("VolumeRefused", codes.FailedPrecondition, "Volume %s has replicas on other nodes, which "+
			"requires node mode and the keeper DaemonSet; apply the manifests of this version", o.Name)
	case o != nil && !remote && new(o.Volume()).UsesReplicaGroup() && ad.replicas.Missing(o):
		return refuse("DiskMissing", codes.FailedPrecondition, "the replica of Volume %s is missing from this "+
			"node's disk: mount and list that disk again (see kubectl remora doctor); otherwise the replica is "+
			"rebuilt, provided that the other replicas have a quorum", o.Name)
	case o != nil && !remote && volume.FinishingDiskChange(new(o.Volume()), ad.cfg.Node):
		return refuse("ReplicaMoving", codes.Unavailable, "the replica of Volume %s on this node is finishing a move "+
			"to another disk; the pod starts afterwards", o.Name)
	case o == nil, v.Size > o.Spec.Size && v.Class != o.Spec.Class: // a reserved class must not lend its maxSize
		return ad.checkClass(ctx, v, namespace)
	case v.Size > o.Spec.Size:
		return ad.checkClass(ctx, v, "")
	}
	if err := v.CheckShrink(o.Name, o.Spec.Size, spec.RequestedSize(o)); err != nil {
		return refuse("VolumeRefused", codes.FailedPrecondition, "%v", err)
	}
	return nil
}

// checkGrant makes a pod wait until its node may change a Volume. o is nil for a new Volume.
func (ad *admitter) checkGrant(o *v1alpha1.VolumeObject) error {
	if ad.cfg.Confinement == nil || o == nil || volume.Granted(o, ad.cfg.Node) {
		return nil
	}
	return &refusal{reason: volume.ReasonNotGranted, brief: true, err: status.Errorf(codes.Unavailable,
		"the controller has not granted Volume %s to node %s yet; check that a pod of remora-controller is ready", o.Name, ad.cfg.Node)}
}

// recordRequest records in a Volume the size that its pod requests. The sidecar raises spec.size
// when it opens the volume. A volume of engine local has no sidecar, so its size is raised here.
func recordRequest(o *v1alpha1.VolumeObject, v spec.Volume) {
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, spec.AnnotationRequestedSize, strconv.FormatInt(v.Size, 10))
	if isLocal(v) {
		o.Spec.Size = max(o.Spec.Size, v.Size)
	}
}

// warnOfClass records a warning if the pod names a different class than its Volume has, unless the
// pod's class is a default class.
func (ad *admitter) warnOfClass(id podID, o *v1alpha1.VolumeObject, v spec.Volume) {
	if v.Class == o.Spec.Class || v.Class == spec.DefaultClass || v.Class == spec.ReplicatedClass {
		return
	}
	ad.events.podEvent(id, true, "VolumeClassDiffers", fmt.Sprintf("the pod names class %s, but snapshots, reclaim, keepFor, nodeSelector, limits and "+
		"failover of Volume %s still follow class %s; fix: kubectl patch volumes.remora.dev %[2]s -n %[4]s --type=merge "+
		`-p '{"spec":{"class":%[1]q}}'`, v.Class, o.Name, o.Spec.Class, o.Namespace))
}

// acquireVolume makes the pod the owner of a Volume, and grants the pod a range of epochs in the same
// write. It writes nothing if the pod is already the owner.
func (ad *admitter) acquireVolume(ctx context.Context, by acquirer, o *v1alpha1.VolumeObject, v admitted) (_ *v1alpha1.VolumeObject, err error) {
	ad.noteFailover(by.UID, o)
	was, disk := o.Volume(), v.Disk
	now := was.Clone()
	volume.Acquire(&now, volume.Owner{Pod: by.Name, UID: by.UID, Node: ad.cfg.Node}, disk, ad.dispensable(ctx, o))
	owns := !ad.markMounted(o, by.UID, v) && volume.Equal(was, now)
	if ad.replicas != nil {
		ad.replicas.Reserve(replicas.Dir{Namespace: o.Namespace, Name: disk})
		if owns {
			return o, ad.replicas.Ledger().Observe(ctx, o)
		}
		volume.AdvanceEpoch(&now, volume.Grant)
	} else if owns {
		return o, nil
	}
	o.Status.Workload, o.Status.NamespaceUID = by.workload, by.namespaceUID
	volume.Store(o, now, time.Now())
	if o.UID != "" {
		if o, err = ad.cfg.API.UpdateVolume(ctx, o); err != nil {
			return nil, fmt.Errorf("acquire Volume %s: %w", now.Name, err)
		}
		ad.cfg.Logger.Info("acquired a Volume", "namespace", by.Namespace, "volume", o.Name, "pod", by.Name, "before", was.OwnerPod)
	} else {
		if o, err = ad.cfg.API.CreateVolume(ctx, o); err != nil {
			return nil, fmt.Errorf("create Volume %s: %w", now.Name, err)
		}
		ad.cfg.Logger.Info("created a Volume", "namespace", by.Namespace, "volume", o.Name, "disk", disk)
		ad.events.podEvent(by.podID, false, "VolumeCreated",
			fmt.Sprintf("created Volume %s in disk directory %s on node %s", o.Name, disk, ad.cfg.Node))
	}
	ad.disks.assigned(by.Namespace, disk)
	if ad.replicas != nil {
		err = ad.replicas.Ledger().Granted(ctx, o)
	}
	return o, err
}

// dispensable returns volume.Dispensable for this node. If a node cannot be read, the controller
// restores the zone spread afterwards.
func (ad *admitter) dispensable(ctx context.Context, o *v1alpha1.VolumeObject) []string {
	return volume.Dispensable(o, ad.cfg.Node, func(name string) *corev1.Node {
		node := &corev1.Node{}
		path, err := apipath.Join("v1", "nodes", name)
		if err == nil {
			_, err = ad.cfg.API.Read(ctx, path, node)
		}
		if err != nil {
			ad.cfg.Logger.Warn("cannot read a node, so its zone is not considered", "node", name, "err", err)
		}
		return node
	})
}

// readVolume reads a Volume from the API server. If the object was lost but this node still has its
// record, readVolume recreates the object first.
func (ad *admitter) readVolume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error) {
	if ad.replicas != nil {
		if err := ad.replicas.Revive(ctx, namespace, name); err != nil {
			return nil, err
		}
	}
	return ad.cfg.API.Volume(ctx, namespace, name)
}

// checkClass validates a new volume, or a new size, against the class. The webhook does the same,
// but a pod can bypass the webhook. newIn is the namespace of a new volume, and otherwise empty.
func (ad *admitter) checkClass(ctx context.Context, v spec.Volume, newIn string) error {
	class, err := ad.class(ctx, v.Class)
	if err != nil {
		return err
	}
	if ad.cfg.privileged {
		class = class.Unreplicated()
	}
	switch denied := class.CheckNamespace(newIn); {
	case newIn != "" && denied != nil:
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: %v", v.Name, denied)
	case isLocal(v) != (class.Engine == v1alpha1.EngineLocal):
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: class %s has engine %s, but the pod "+
			"was injected for a different engine; recreate the pod", v.Name, v.Class, class.Engine)
	case v.Size < class.MinSize || v.Size > class.MaxSize:
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: size %d is outside the limits of "+
			"class %s; allowed: %d to %d bytes", v.Name, v.Size, v.Class, class.MinSize, class.MaxSize)
	case !isLocal(v) && (v.Sealing != class.Sealing || v.Replicas != class.Replicas):
		return refuse("VolumeRefused", codes.PermissionDenied, "volume %q: sealing=%s, replicas=%d does not "+
			"match class %s (sealing=%s, replicas=%d): the class changed after the pod was created; recreate the pod",
			v.Name, v.Sealing, v.Replicas, v.Class, class.Sealing, class.Replicas)
	}
	return nil
}

func (ad *admitter) class(ctx context.Context, name string) (spec.Class, error) {
	o, err := ad.cfg.API.Class(ctx, name)
	if errors.Is(err, kube.ErrNotFound) {
		if c, ok := spec.BuiltIn()[name]; ok {
			return c, nil
		}
		return spec.Class{}, refuse("VolumeRefused", codes.FailedPrecondition, "VolumeClass %q not found", name)
	}
	if errors.Is(err, apipath.ErrInvalid) {
		return spec.Class{}, refuse("VolumeRefused", codes.InvalidArgument, "VolumeClass %v; fix: correct the volume's class", err)
	}
	if err != nil {
		return spec.Class{}, unavailable("read VolumeClass "+name, err)
	}
	c, problems := spec.NewClass(name, o.Spec)
	if len(problems) > 0 {
		return c, refuse("VolumeRefused", codes.FailedPrecondition, "VolumeClass %q: %v", name, problems[0])
	}
	return c, nil
}
