package simulation

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// kind is the pointer type of an object.
type kind = reflect.Type

// store holds objects, sorted by namespace and name. Neither the objects nor the slices are ever
// modified, so a loop may change the store, and a shallow copy is a backup.
type store map[kind][]client.Object

func (s store) search(k kind, namespace, name string) (int, bool) {
	return slices.BinarySearchFunc(s[k], name, func(o client.Object, name string) int {
		return cmp.Or(cmp.Compare(o.GetNamespace(), namespace), cmp.Compare(o.GetName(), name))
	})
}

func (s store) get(k kind, namespace, name string) client.Object {
	if i, found := s.search(k, namespace, name); found {
		return s[k][i]
	}
	return nil
}

// current returns the stored object with the kind and name of o, or nil.
func (s store) current(o client.Object) client.Object {
	return s.get(reflect.TypeOf(o), o.GetNamespace(), o.GetName())
}

// apply stores or removes an object.
func (s store) apply(k kind, o client.Object, removed bool) {
	i, found := s.search(k, o.GetNamespace(), o.GetName())
	before, after, added := s[k][:i], s[k][i:], []client.Object{o}
	if found {
		after = after[1:]
	}
	if removed {
		added = nil
	}
	s[k] = slices.Concat(before, added, after)
}

// find returns an object, or nil.
func find[T client.Object](s store, namespace, name string) T {
	o, _ := s.get(reflect.TypeFor[T](), namespace, name).(T)
	return o
}

func each[T client.Object](s store) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, o := range s[reflect.TypeFor[T]()] {
			if !yield(o.(T)) {
				return
			}
		}
	}
}

// where returns the objects that match.
func where[T client.Object](s store, match func(T) bool) (all []T) {
	for o := range each[T](s) {
		if match(o) {
			all = append(all, o)
		}
	}
	return all
}

func deleting(o client.Object) bool { return o.GetDeletionTimestamp() != nil }

// apiServer is the state of the API server and etcd.
type apiServer struct {
	objects  store
	revision int
	skew     time.Duration // of its clock from the controller's
	warnings []*corev1.Event
}

// now returns the API server's time, with the precision that it stores.
func (a *apiServer) now() metav1.Time { return metav1.NewTime(time.Now().Add(a.skew)).Rfc3339Copy() }

// create stores a new object, which the caller must not modify afterward.
func (w *world) create(o client.Object) {
	w.serial++
	o.SetUID(types.UID(fmt.Sprintf("%08x-0000-4000-8000-000000000000", w.serial)))
	o.SetCreationTimestamp(w.api.now())
	w.commit(o, false)
}

// update replaces an object, and removes it if it was only waiting for its finalizers.
func (w *world) update(o client.Object) {
	_, isPod := o.(*corev1.Pod)
	w.commit(o, deleting(o) && len(o.GetFinalizers()) == 0 && !isPod)
}

// edit changes the current version of an object, if there is one, and returns the result.
func edit[T client.Object](w *world, o T, change func(T)) T {
	if current := w.api.objects.current(o); current != nil {
		o = current.DeepCopyObject().(T)
		change(o)
		w.update(o)
	}
	return o
}

// remove requests the deletion of an object. A scheduled pod stays until its kubelet has stopped
// it.
func (w *world) remove(o client.Object) {
	if o = w.api.objects.current(o); o == nil || deleting(o) {
		return
	}
	if pod, isPod := o.(*corev1.Pod); len(o.GetFinalizers()) == 0 && (!isPod || pod.Spec.NodeName == "") {
		w.commit(o, true)
		return
	}
	edit(w, o, func(o client.Object) { o.SetDeletionTimestamp(new(w.api.now())) })
}

// commit writes to etcd, and notifies the controller's cache.
func (w *world) commit(o client.Object, removed bool) {
	if !removed {
		w.api.revision++
		o.SetResourceVersion(strconv.Itoa(w.api.revision))
		truncateTimes(o)
		w.rollback.noteStored(o)
		if v, ok := o.(*v1alpha1.VolumeObject); ok {
			w.promises.noteUse(v.ID(), v.Spec.Class)
			w.noteImport(v)
			w.noteDemotion(v)
		}
	}
	w.api.objects.apply(reflect.TypeOf(o), o, removed)
	w.changed = true
	if w.controller != nil && w.controller.cache != nil {
		w.controller.cache.notify(o, removed)
	}
	if w.events != nil && removed {
		w.log("    removed %s", nameOf(o))
	} else if w.events != nil {
		w.log("    stored %s deleting=%t %s", nameOf(o), deleting(o), w.describe(o))
	}
}

// truncateTimes drops the fractions of seconds that JSON would, where the controller compares
// times.
func truncateTimes(object client.Object) {
	switch o := object.(type) {
	case *v1alpha1.Snapshot:
		o.Status.Time = o.Status.Time.Rfc3339Copy()
		for i := range o.Status.Volumes {
			o.Status.Volumes[i].Time = o.Status.Volumes[i].Time.Rfc3339Copy()
		}
	case *v1alpha1.SnapshotSchedule:
		o.Status.LastScheduleTime = o.Status.LastScheduleTime.Rfc3339Copy()
	}
}

// eachTombstone yields the tombstones that can be parsed.
func (w *world) eachTombstone(s store) iter.Seq2[*corev1.ConfigMap, volume.Tombstone] {
	return func(yield func(*corev1.ConfigMap, volume.Tombstone) bool) {
		for m := range each[*corev1.ConfigMap](s) {
			if t, ok := w.tombstoneIn(m); ok && !yield(m, t) {
				return
			}
		}
	}
}

func (w *world) tombstoneIn(m *corev1.ConfigMap) (volume.Tombstone, bool) {
	t, decoded := w.tombstones[m]
	if !decoded && metav1.HasLabel(m.ObjectMeta, volume.LabelTombstone) {
		if parsed, err := volume.ParseTombstone(m); err == nil {
			t = parsed
		}
		w.tombstones[m] = t
	}
	return t, t.Volume != nil
}

func nameOf(o client.Object) string {
	return reflect.TypeOf(o).Elem().Name() + " " + client.ObjectKeyFromObject(o).String()
}

// describe returns the fields of an object that help to follow a run.
func (w *world) describe(object client.Object) string {
	switch o := object.(type) {
	case *v1alpha1.VolumeObject:
		st := &o.Status
		return fmt.Sprintf("id=%.8s class=%s claim=%s size=%d phase=%s owner=%s@%s nodes=%v members=[%s] from=%q "+
			"source=%s/%s/%s@%d cold=%v evict=%d independent=%t garbage=%d revert=%s site=%s", o.ID(), o.Spec.Class, o.Spec.Claim,
			o.Spec.Size>>30, st.Phase, st.OwnerPod, st.OwnerNode, st.Nodes, volume.Describe(new(o.Volume())), o.Spec.From,
			st.Source.Name, st.Source.Class+st.Source.Volume, st.Source.ID, st.Source.Number, st.Cold, st.EvictAbove,
			st.Independent, len(st.Garbage), st.Revert.Request+string(st.Revert.Phase)+st.Revert.Message,
			string(st.Standby.Role)+" "+st.Standby.Message)
	case *v1alpha1.VolumeClass:
		return fmt.Sprintf("replicas=%d bucket=%s %+v evict=%s keepFor=%s", *o.Spec.Replicas, o.Spec.Bucket.URL, o.Status.Bucket,
			o.Spec.EvictAbove, o.Spec.KeepFor)
	case *v1alpha1.Snapshot:
		return fmt.Sprintf("claim=%s %s %v %s", o.Spec.Claim, o.Status.Phase, o.Annotations, o.Status.Message)
	case *snapv1.VolumeSnapshotContent:
		return fmt.Sprintf("%s ready=%t handle=%s", o.Spec.DeletionPolicy, contentReady(o), handleOf(o))
	case *corev1.PersistentVolumeClaim:
		return fmt.Sprintf("class=%s volume=%s source=%v", *o.Spec.StorageClassName, o.Spec.VolumeName, o.Spec.DataSource)
	case *corev1.PersistentVolume:
		return fmt.Sprintf("%s %s", o.Status.Phase, o.Spec.PersistentVolumeReclaimPolicy)
	case *corev1.Pod:
		return fmt.Sprintf("node=%s %s %v", o.Spec.NodeName, o.Status.Phase, o.Labels)
	case *corev1.ConfigMap:
		if t, ok := w.tombstoneIn(o); ok {
			return fmt.Sprintf("purge=%t %s", t.Purge, w.describe(t.Volume))
		}
	}
	return ""
}
