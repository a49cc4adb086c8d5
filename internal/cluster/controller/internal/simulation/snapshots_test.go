package simulation

import (
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// pickBackedClaim returns a bound claim whose class has a bucket, or nil.
func (w *world) pickBackedClaim() *corev1.PersistentVolumeClaim {
	return pick(w, func(c *corev1.PersistentVolumeClaim) bool {
		class := w.class(*c.Spec.StorageClassName)
		return c.Status.Phase == corev1.ClaimBound && class != nil && class.Spec.Bucket.URL != ""
	})
}

func (w *world) deletionPolicy() snapv1.DeletionPolicy {
	return oneOf(w, snapv1.VolumeSnapshotContentDelete, snapv1.VolumeSnapshotContentDelete, snapv1.VolumeSnapshotContentRetain)
}

func (w *world) takeVolumeSnapshot() bool {
	claim := w.pickBackedClaim()
	if claim == nil || len(where(w.api.objects, func(s *snapv1.VolumeSnapshot) bool { return !deleting(s) })) >= 3 {
		return false
	}
	s := newVolumeSnapshot(claim.Namespace, w.newName("vs"))
	s.Spec.Source.PersistentVolumeClaimName, s.Spec.VolumeSnapshotClassName = &claim.Name, new(string(w.deletionPolicy()))
	w.promises.expected[s.Name] = w.promises.expected[claim.Name]
	w.create(s)
	return true
}

// pickSnapshotSpec selects a claim or an annotated workload, and returns its namespace and name, or
// "".
func (w *world) pickSnapshotSpec() (s v1alpha1.SnapshotSpec, namespace, name string) {
	if set := w.pickAnnotated(); set != nil && w.chance(40) {
		return v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{MatchLabels: set.Spec.Template.Labels}},
			set.Namespace, set.Name
	}
	if claim := w.pickBackedClaim(); claim != nil {
		return v1alpha1.SnapshotSpec{Claim: claim.Name}, claim.Namespace, claim.Name
	}
	return s, "", ""
}

func (w *world) takeSnapshot() bool {
	selection, namespace, of := w.pickSnapshotSpec()
	if of == "" || len(where(w.api.objects, func(s *v1alpha1.Snapshot) bool { return !inventory.Managed(s.Name) })) >= 5 {
		return false
	}
	s := &v1alpha1.Snapshot{ObjectMeta: named(namespace, w.newName("snap")), Spec: selection}
	w.promises.expected[s.Name] = w.promises.expected[of]
	w.create(s)
	return true
}

func (w *world) toggleSchedule() bool {
	if s := pick[*v1alpha1.SnapshotSchedule](w, nil); s != nil {
		if w.chance(50) {
			w.remove(s)
			return true
		}
		return false
	}
	selection, namespace, of := w.pickSnapshotSpec()
	if of != "" {
		w.create(&v1alpha1.SnapshotSchedule{ObjectMeta: named(namespace, w.newName("schedule")),
			Spec: v1alpha1.SnapshotScheduleSpec{SnapshotSpec: selection, Schedule: "@every 1m",
				Keep: v1alpha1.Keep{Last: new(v1alpha1.Count(1 + w.rng.IntN(2)))}}})
	}
	return of != ""
}

// pickStoredSnapshot returns a Snapshot that a user has taken and that has data, and its content.
func (w *world) pickStoredSnapshot() (*v1alpha1.Snapshot, *storedSnapshot) {
	return w.pickStoredWhere(func(*v1alpha1.Snapshot) bool { return true })
}

func (w *world) pickStoredWhere(fits func(*v1alpha1.Snapshot) bool) (*v1alpha1.Snapshot, *storedSnapshot) {
	s := pick(w, func(s *v1alpha1.Snapshot) bool {
		return s.Status.Phase == v1alpha1.SnapshotStored && !inventory.Managed(s.Name) && fits(s)
	})
	if s == nil {
		return nil, nil
	}
	b, g := w.findGroup(s.Namespace, s.Status.Class, s.Name)
	if g == nil || len(g.Members) == 0 {
		return nil, nil
	}
	content, err := memberOf(b, g).read()
	if err != nil {
		return nil, nil
	}
	return s, content
}

// bindContent creates a pre-provisioned VolumeSnapshotContent, and its VolumeSnapshot.
func (w *world) bindContent() bool {
	stored, data := w.pickStoredSnapshot()
	if stored == nil || len(where(w.api.objects, func(c *snapv1.VolumeSnapshotContent) bool { return handleOf(c).Name == stored.Name })) > 0 {
		return false
	}
	s := newVolumeSnapshot(stored.Namespace, w.newName("vs"))
	c := newContent(w.newName("content"), s, w.deletionPolicy())
	c.Spec.Source.SnapshotHandle = new(pvc.SnapshotHandle{Namespace: stored.Namespace, Class: stored.Status.Class,
		Name: stored.Name}.String())
	s.Spec.Source.VolumeSnapshotContentName, w.promises.expected[s.Name] = &c.Name, data.version
	if c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
		w.promises.discarded[stored.Name] = true // from now on, the content decides how long it is kept
	}
	w.create(c)
	w.create(s)
	return true
}

func (w *world) restoreVolumeSnapshot() bool {
	s := pick(w, func(s *snapv1.VolumeSnapshot) bool { return contentReady(w.contentOf(s)) || w.chance(20) })
	if s == nil || w.isFull() {
		return false
	}
	class, size := "", int64(gibibyte)
	if c := w.contentOf(s); c != nil && c.Status != nil && c.Status.RestoreSize != nil {
		class, size = handleOf(c).Class, *c.Status.RestoreSize
	}
	claim := w.derivedClaim(s.Namespace, class, size)
	w.setSource(claim, new(snapv1.GroupName), "VolumeSnapshot", s.Name)
	w.submit(claim, w.promises.expected[s.Name])
	return true
}

// restoreSnapshot does what kubectl remora snapshot restore does.
func (w *world) restoreSnapshot() bool {
	s, data := w.pickStoredSnapshot()
	if s == nil || len(s.Status.Volumes) == 0 || w.isFull() {
		return false
	}
	claim := w.derivedClaim(s.Namespace, s.Status.Class, data.size)
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, spec.Domain+"/"+spec.AttrFrom, s.Status.Volumes[0].Name+"@"+s.Name)
	w.submit(claim, data.version)
	w.noteRestore(claim.Name, s)
	return true
}

// deleteSomeVolumeSnapshot deletes a VolumeSnapshot, or a content that one has left behind.
func (w *world) deleteSomeVolumeSnapshot() bool {
	if c := pick(w, w.isUnbound); c != nil && w.chance(50) {
		w.remove(c)
		return true
	}
	s := pick[*snapv1.VolumeSnapshot](w, nil)
	if s != nil {
		w.remove(s)
	}
	return s != nil
}

func (w *world) isUnbound(c *snapv1.VolumeSnapshotContent) bool {
	return find[*snapv1.VolumeSnapshot](w.api.objects, c.Spec.VolumeSnapshotRef.Namespace, c.Spec.VolumeSnapshotRef.Name) == nil
}

// deleteSnapshot requests the deletion of any Snapshot, even of one that is still needed.
func (w *world) deleteSnapshot() bool {
	s := pick[*v1alpha1.Snapshot](w, nil)
	return s != nil && w.requestDeletion(s)
}

func (w *world) requestDeletion(s *v1alpha1.Snapshot) bool {
	if s.Annotations[v1alpha1.AnnotationDeleteData] != "" {
		return false
	}
	w.promises.discarded[s.Name] = true
	edit(w, s, func(s *v1alpha1.Snapshot) {
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, v1alpha1.AnnotationDeleteData, "true")
	})
	return true
}
