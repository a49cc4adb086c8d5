package volume

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

const nodeLabelPrefix = "on." + v1alpha1.Group + "/"

// NodeLabel returns the label that marks the Volumes that a node must watch. It uses a hash because
// a node name may be longer than a label key allows.
func NodeLabel(node string) string {
	sum := sha256.Sum256([]byte(node))
	return nodeLabelPrefix + hex.EncodeToString(sum[:8])
}

// Concerned returns the nodes that store data of a volume or are assigned to do so.
func Concerned(o *v1alpha1.VolumeObject) []string {
	nodes := append([]string{o.Status.AssignedNode}, o.Status.Nodes...)
	for _, m := range o.Status.Members {
		nodes = append(nodes, m.Node)
	}
	for _, g := range o.Status.Garbage {
		nodes = append(nodes, g.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool { return node == "" })
}

// Watchers returns the nodes that must know a volume: those that it concerns, those of its clients,
// and its key holder.
func Watchers(o *v1alpha1.VolumeObject) []string {
	nodes := Named(o)
	if holder := KeyHolder(o); holder != "" {
		nodes = append(nodes, holder)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// NewObject returns the object for a new volume, without an owner. replicas is the desired number;
// two replicas always have a witness.
func NewObject(namespace, name, class string, size int64, replicas int) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{Namespace: namespace, Name: name}
	o.Set(v1alpha1.Volume{Class: class, Size: size, Group: NewID()})
	if replicas > 1 {
		o.Spec.Replicas, o.Spec.Witness = replicas, replicas == 2
	}
	return o
}

// SetSource makes a new object wait for the data of a dataSource, unless that is zero.
func SetSource(o *v1alpha1.VolumeObject, source v1alpha1.SourceStatus) { o.Status.Source = source }

// NewID returns a random, nonzero ID for a replica or a replica group, as 16 hexadecimal digits.
func NewID() string {
	var b [8]byte
	for b == [8]byte{} {
		_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	}
	return hex.EncodeToString(b[:])
}

// Store writes v into the object as its next generation. Removed members are recorded as garbage.
func Store(o *v1alpha1.VolumeObject, v v1alpha1.Volume, now time.Time) {
	for _, m := range o.Status.Members {
		o.Status.Garbage = append(o.Status.Garbage,
			v1alpha1.Garbage{Replica: m.Replica, Node: m.Node, Disk: m.Disk, Since: metav1.NewTime(now).Rfc3339Copy()})
	}
	o.Status.Garbage = slices.DeleteFunc(o.Status.Garbage, func(g v1alpha1.Garbage) bool {
		return v.Member(g.Replica) != nil
	})
	v.Generation = o.Status.Generation + 1
	o.Set(v)
	ShowOperation(o)
	Label(o)
	if v.UsesReplicaGroup() {
		Protect(o)
	}
}

// Label updates the object's node labels; see NodeLabel.
func Label(o *v1alpha1.VolumeObject) {
	maps.DeleteFunc(o.Labels, func(key, _ string) bool { return strings.HasPrefix(key, nodeLabelPrefix) })
	for _, node := range Watchers(o) {
		metav1.SetMetaDataLabel(&o.ObjectMeta, NodeLabel(node), "")
	}
}

// Protect adds the finalizer through which the controller handles the volume's deletion.
func Protect(o *v1alpha1.VolumeObject) {
	if !Protected(o) && o.DeletionTimestamp == nil {
		o.Finalizers = append(o.Finalizers, v1alpha1.FinalizerData)
	}
}

// Protected reports whether the object has the finalizer that Protect adds.
func Protected(o *v1alpha1.VolumeObject) bool {
	return slices.Contains(o.Finalizers, v1alpha1.FinalizerData)
}

// Revived returns a new object for the same volume as the deleted object gone.
func Revived(gone *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	o := gone.DeepCopy()
	v := o.Volume()
	o.Status.ID = gone.ID() // the status of a volume that was never mounted may not have it yet
	o.ObjectMeta = metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Name, Labels: o.Labels}
	for _, key := range []string{v1alpha1.AnnotationBucketClass, AnnotationKeyHolder, AnnotationAwaitsClaim,
		pvc.AnnotationAccessMode} {
		if value := gone.Annotations[key]; value != "" {
			metav1.SetMetaDataAnnotation(&o.ObjectMeta, key, value)
		}
	}
	SetReverts(o, gone.Reverts())
	o.Status.Conditions, o.Status.Copies, o.Status.Avoid, o.Status.ObservedGeneration = nil, "", nil, 0
	o.Status.ReplicaStates = nil
	Store(o, v, time.Time{})
	Protect(o)
	return o
}

// Undeleted is like Revived, for a volume that a user recovers. Neither its workload's absence nor the
// released PersistentVolume of its claim, which may still exist, deletes it again.
func Undeleted(gone *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	o := Revived(gone)
	o.Spec.Reclaim, o.Status.HandedOverTo = v1alpha1.ReclaimRetain, ""
	if uid := o.Labels[pvc.LabelUID]; uid != "" {
		o.Labels[labelFormerClaim] = uid
	}
	delete(o.Labels, pvc.LabelUID) // the controller assigns it again if the claim exists
	return o
}

// labelFormerClaim on an undeleted Volume is the UID of its last claim before the deletion.
const labelFormerClaim = v1alpha1.Group + "/former-claim-uid"

// LastClaimUID returns the UID of the claim that a Volume was last assigned to, or "" if unknown.
func LastClaimUID(o *v1alpha1.VolumeObject) string {
	return cmp.Or(o.Labels[pvc.LabelUID], o.Labels[labelFormerClaim])
}

// IsRevived reports whether an object replaces an earlier one for the same volume.
func IsRevived(o *v1alpha1.VolumeObject) bool { return o.ID() != string(o.UID) }

// compareMembers orders two versions of a Volume's status by how recent their membership is.
func compareMembers(a, b *v1alpha1.VolumeObjectStatus) int {
	phases := []v1alpha1.Phase{
		v1alpha1.VolumePending, v1alpha1.VolumeBootstrapping, v1alpha1.VolumeReady, v1alpha1.VolumeDeleted}
	return cmp.Or(
		cmp.Compare(a.Standby.Demotions, b.Standby.Demotions),
		cmp.Compare(a.AcceptedLosses, b.AcceptedLosses),
		cmp.Compare(slices.Index(phases, a.Phase), slices.Index(phases, b.Phase)),
		cmp.Compare(a.ConfIndex, b.ConfIndex),
		cmp.Compare(a.Generation, b.Generation))
}

// Behind reports whether o is older than a previously seen version of the same Volume.
func Behind(o, seen *v1alpha1.VolumeObject) bool {
	return compareMembers(&o.Status, &seen.Status) < 0 || o.Status.Epoch < seen.Status.Epoch ||
		o.Status.Generation < seen.Status.Generation || o.Spec.Size < seen.Spec.Size || revertBehind(o, seen)
}

// Restore repairs an object that is Behind because etcd was restored from a backup. Members and
// epochs come from seen, because the Raft log was not rolled back. The owner is kept, because the
// pods were restored from the same backup.
func Restore(o, seen *v1alpha1.VolumeObject, now time.Time) {
	restoreRevert(o, seen)
	restoreSource(o, seen)
	live, v := o.Volume(), o.Volume()
	if compareMembers(&o.Status, &seen.Status) < 0 {
		seen = seen.DeepCopy()
		v = seen.Volume()
		// The node plugins add the clients that a shared volume lacks. A mount never stops being remote.
		if !v.Shared && !seen.Status.Standby.Inactive() && (!v.Remote || v.Client(live.OwnerUID) == nil) {
			takeOwner(&v, &live)
		}
		o.Spec.Replicas, o.Status.AcceptedLosses = seen.Spec.Replicas, seen.Status.AcceptedLosses
		if seen.Status.Standby.Role != "" {
			o.Status.Standby, o.Status.Independent = seen.Status.Standby, seen.Status.Independent
		}
		if v.Phase == v1alpha1.VolumePending {
			restorePending(o, seen, &v)
		}
	}
	v.Epoch, v.Incarnation = max(live.Epoch, seen.Status.Epoch), max(live.Incarnation, seen.Status.Incarnation)
	v.Size = max(live.Size, seen.Spec.Size)
	if seen.Status.Cold.Bound() && !o.Status.Cold.Bound() { // the replicas may have evicted data since
		o.Status.Cold = seen.DeepCopy().Status.Cold
		v.EvictAbove, v.EvictAfter = seen.Status.EvictAbove, seen.Volume().EvictAfter
	}
	if class := seen.Annotations[v1alpha1.AnnotationBucketClass]; class != "" { // snapshots may need the key
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationBucketClass, class)
	}
	o.Status.Generation = max(o.Status.Generation, seen.Status.Generation)
	Store(o, v, now)
}

// restoreSource recovers which snapshot a volume has pinned as its dataSource, and whether the volume still
// reads it. The controller could otherwise never remove the pin. If the source has been released since the
// backup, the controller releases it again, which also deletes the restored Snapshot object.
func restoreSource(o, seen *v1alpha1.VolumeObject) {
	if o.Status.Source.Kind == "" {
		return
	}
	if o.Status.Source.ID == "" && seen.Status.Source.ID != "" {
		o.Status.Source = seen.Status.Source
	}
	o.Status.Independent = o.Status.Independent || seen.Status.Independent
}

// restorePending resolves the conflicts between a backup and the members v of a volume without data.
func restorePending(o, seen *v1alpha1.VolumeObject, v *v1alpha1.Volume) {
	// As in Acquire: a member that a keeper has created on the owner's node supplies no key. Without an
	// owner, no keeper joins, and another node may still restore these members as voters.
	if v.UsesReplicaGroup() && v.OwnerNode != "" && seen.Status.OwnerNode != v.OwnerNode {
		v.Nodes, v.Members, v.Witness = nil, nil, ""
	}
	// The source was empty, so the volume is placed like a new one. A clone would never complete it.
	if o.AwaitsSource() && o.Status.Source.ID == "" && seen.Status.Source.Kind == "" {
		o.Status.Source = v1alpha1.SourceStatus{}
	}
}

// Slot returns a key that is the same for the volumes that may share a disk directory: the annotated
// volumes of one pod. The volume of a claim shares none, because any pod may use it next.
func Slot(o *v1alpha1.VolumeObject) string {
	if o.Spec.Claim != "" {
		return o.Namespace + "/claim/" + o.Name
	}
	return o.Namespace + "/" + cmp.Or(o.Labels[v1alpha1.LabelSlot], o.Status.OwnerPod)
}
