package rules

import (
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

// updateOrphaned maintains the Orphaned condition, which records since when the workload of a
// volume with reclaim policy Delete has been gone.
func (p *pass) updateOrphaned(o *v1alpha1.VolumeObject) {
	deletes := p.Reclaim(o) == v1alpha1.ReclaimDelete
	switch gone, known := p.Orphans[o.UID]; {
	case !deletes || known && !gone || p.Owner(o) != nil:
		apimeta.RemoveStatusCondition(&o.Status.Conditions, v1alpha1.ConditionOrphaned)
	case gone:
		c := holds(v1alpha1.ConditionOrphaned, "WorkloadGone")
		c.LastTransitionTime = metav1.NewTime(p.Now)
		c.Message = fmt.Sprintf("%s no longer exists; the volume will be deleted after %v unless the workload is "+
			"recreated or spec.reclaim is set to Retain", o.Status.Workload, p.keepFor(o))
		apimeta.SetStatusCondition(&o.Status.Conditions, c)
	}
}

// reconcileDeletion takes the next step in deleting a volume. It returns false if the volume should
// be reconciled as usual.
func (p *pass) reconcileDeletion(o *v1alpha1.VolumeObject) bool {
	if o.DeletionTimestamp == nil {
		c := apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionOrphaned)
		due := c != nil && p.Orphans[o.UID] && p.Owner(o) == nil && p.Now.Sub(c.LastTransitionTime.Time) >= p.keepFor(o)
		if due {
			p.do(Delete, o, normal("VolumeReclaimed",
				"deleting the volume because %s no longer exists and its reclaim policy is Delete", o.Status.Workload))
		}
		return due
	}
	deleted := o.DeepCopy()
	p.noteBucketUse(deleted)
	record := volume.Tombstone{Volume: deleted, Until: p.Now.Add(p.keepFor(o))}.ConfigMap("")
	released := o.DeepCopy()
	released.Finalizers = slices.DeleteFunc(released.Finalizers, func(f string) bool { return f == v1alpha1.FinalizerData })
	switch {
	case !volume.Protected(o):
	// Write no tombstone, so that no data is deleted. The nodes recreate the object after a
	// reinstall.
	case p.Uninstalling:
		p.do(Update, released, Event{})
	case volume.IsPlaceholder(o): // has no data
		p.do(Update, released, Event{})
	case p.InUse(o):
		pod := o.Status.OwnerPod
		if users := p.Users(o); len(users) > 0 {
			pod = users[0].Name
		}
		p.do(Notify, o, warning("DeletionWaits", "the volume is in use by pod %s and will be deleted after that pod", pod))
		return false
	case !slices.ContainsFunc(p.Tombstones, func(m *corev1.ConfigMap) bool { return m.Name == record.Name }):
		p.do(Create, record, Event{})
	case p.keepFor(o) == 0:
		p.do(Update, released, normal("VolumeDeleted", "the volume was deleted, and its data is not kept, because keepFor is 0s"))
	default:
		p.do(Update, released, normal("VolumeDeleted", "the volume was deleted, but its data is kept for %v; "+
			"to recover it: kubectl remora undelete -n %s %s",
			p.keepFor(o), o.Namespace, o.Name))
	}
	return true
}

// reconcileTombstones approves the purge of deleted volumes whose retention has expired, and then
// deletes their keys. The data is kept for as long as a PersistentVolume names the volume.
func (p *pass) reconcileTombstones() {
	if len(p.Tombstones) == 0 {
		return
	}
	tombstones := map[*corev1.ConfigMap]volume.Tombstone{}
	for _, m := range p.Tombstones {
		if t, err := p.Tombstone(m); err != nil {
			p.do(Notify, m, warning("Unreadable", "cannot parse this tombstone, so no data is deleted for it: %v", err))
		} else {
			tombstones[m] = t
		}
	}
	inNamespace := map[string][]*v1alpha1.VolumeObject{}
	for _, o := range p.Volumes {
		inNamespace[o.Namespace] = append(inNamespace[o.Namespace], o)
	}
	needed := sync.OnceValue(p.Needs)
	for _, m := range p.Tombstones {
		t, parsed := tombstones[m]
		if !parsed {
			continue
		}
		neighbors := inNamespace[t.Volume.Namespace]
		switch i := slices.IndexFunc(neighbors, t.Of); {
		case i >= 0:
			if neighbors[i].UID != t.Volume.UID { // the volume was undeleted
				p.do(Delete, m, Event{})
			}
		case !t.Purge:
			unlabeled := m.Labels[volume.LabelKeyNamespace] == "" // its corruption would affect all namespaces
			if t.Purge = p.Now.After(t.Until) && !p.keptByPV(t.Volume); t.Purge || unlabeled {
				p.do(Update, t.ConfigMap(m.ResourceVersion), Event{})
			} else {
				p.warnSuccessor(t, neighbors)
			}
		case p.onAnyNode(t), p.AwaitsColdPurge(t), p.AwaitsSourceRelease(t):
		case t.Volume.Status.Cold.Bound():
			p.do(Delete, m, warning(ReasonBucketChanged, "the cold data of the deleted Volume %s/%s stays in the bucket "+
				"%s, which VolumeClass %s no longer names; the volume's key is kept", t.Volume.Namespace, t.Volume.Name,
				t.Volume.Status.Cold.Bucket, t.Volume.Status.Cold.Class))
		default:
			p.finishPurge(m, t, needed())
		}
	}
}

// finishPurge deletes the tombstone of a purged volume, and its key unless that is still needed.
func (p *pass) finishPurge(m *corev1.ConfigMap, t volume.Tombstone, needed *needs.Set) {
	o := t.Volume
	need, keep := needed.Key(o.ID())
	switch {
	case !keep:
		p.do(DropKey, m, Event{})
	case o.Status.KeyID == "":
		p.do(Delete, m, Event{})
	default:
		p.do(Delete, m, KeyKept(o, need))
	}
}

// KeyKept returns the event that explains why the key of a purged volume is not deleted.
func KeyKept(o *v1alpha1.VolumeObject, need needs.Key) Event {
	return normal("KeyKept", "Volume %s/%s was purged, but Secret %s is kept for %v",
		o.Namespace, o.Name, volume.KeySecret(o.ID()), need.By)
}

// onAnyNode reports whether a node may still have a replica of a deleted volume, or a share of its key.
func (s *State) onAnyNode(t volume.Tombstone) bool {
	return slices.ContainsFunc(append(volume.Concerned(t.Volume), volume.KeyHolder(t.Volume)), func(node string) bool {
		n := s.Nodes[node]
		return n.Object != nil && (n.Report == nil || slices.Contains(n.Report.Volumes, t.Volume.ID()))
	})
}

// AwaitsColdPurge reports whether only the cold data of a deleted volume is left to delete.
func (s *State) AwaitsColdPurge(t volume.Tombstone) bool {
	return t.Purge && s.ColdBucketKnown(t.Volume) && !slices.ContainsFunc(s.Volumes, t.Of) && !s.onAnyNode(t)
}

// warnSuccessor warns on a new volume that has the same name, or the same claim name, as a deleted
// volume whose data is still kept.
func (p *pass) warnSuccessor(t volume.Tombstone, neighbors []*v1alpha1.VolumeObject) {
	old, until := t.Volume, t.Until.UTC().Format(time.RFC3339)
	for _, o := range neighbors {
		switch {
		case volume.IsPlaceholder(o), volume.ActivityOf(old).Is(volume.AwaitingData):
		case volume.IsRevived(o): // o has the recovered data, and old has only stood in for it
		case o.Name == old.Name:
			p.do(Notify, o, warning("DeletedVolumeKept", "an earlier volume with this name was deleted, and its data is "+
				"kept until %s. To recover it: save any data in this volume, stop the workload, delete this Volume, "+
				"and run kubectl remora undelete -n %s %s", until, o.Namespace, old.ID()))
		case o.Spec.Claim != "" && o.Spec.Claim == old.Spec.Claim:
			p.do(Notify, o, warning("DeletedVolumeKept", "another claim named %s was deleted, and its data is kept "+
				"until %s. To recover it beside this claim, run kubectl remora undelete -n %s %s, and then "+
				"kubectl remora claim -n %[3]s %[4]s NEW-NAME", o.Spec.Claim, until, o.Namespace, old.Name))
		}
	}
}
