package simulation

import (
	"cmp"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	gibibyte = 1 << 30
	// maxVolumes keeps a cluster small, so that actions meet on the same objects.
	maxVolumes = 5
)

func (w *world) isFull() bool {
	return len(where(w.api.objects, func(c *corev1.PersistentVolumeClaim) bool { return !deleting(c) }))+
		len(where(w.api.objects, func(s *appsv1.StatefulSet) bool { return claimOf(&s.Spec.Template.Spec) == "" })) >= maxVolumes
}

func (w *world) newClaim(namespace, class string, size int64) *corev1.PersistentVolumeClaim {
	mode := corev1.ReadWriteOnce
	if w.sharesAcrossNodes(class) {
		mode = corev1.ReadWriteMany
	}
	return &corev1.PersistentVolumeClaim{
		Namespace: namespace, Name: w.newName("claim"), Finalizers: []string{claimProtection},
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class, VolumeMode: w.volumeMode(),
			AccessModes: []corev1.PersistentVolumeAccessMode{mode},
			Resources:   corev1.VolumeResourceRequirements{Requests: pvc.Storage(size)}}}
}

// submit creates a claim that must contain a version, and a workload for it.
func (w *world) submit(claim *corev1.PersistentVolumeClaim, expected version) {
	w.promises.expected[claim.Name] = expected
	w.create(claim)
	set := w.createWorkload(claim.Namespace, claim.Name, "", oneOf[int32](w, 0, 1, 1, 1))
	if w.chance(15) {
		edit(w, claim, func(c *corev1.PersistentVolumeClaim) { c.OwnerReferences = ownedBy(set) })
	}
}

// createWorkload creates a StatefulSet with either a claim, or an annotated volume of a class.
func (w *world) createWorkload(namespace, claim, class string, replicas int32) *appsv1.StatefulSet {
	set := &appsv1.StatefulSet{ObjectMeta: named(namespace, w.newName("app")),
		Spec: appsv1.StatefulSetSpec{Replicas: &replicas}}
	pod := &set.Spec.Template
	pod.Labels = map[string]string{"app": set.Name}
	pod.Spec.Containers = []corev1.Container{{Name: "app", VolumeMounts: []corev1.VolumeMount{{Name: annotatedVolume}}}}
	if claim == "" {
		pod.Annotations = map[string]string{spec.KeyVolumes: annotatedVolume, annotationClass: class}
	} else {
		pod.Spec.Volumes = []corev1.Volume{{Name: annotatedVolume,
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}
	}
	w.create(set)
	return set
}

func (w *world) createClaim() bool {
	// Leave space for clones and restores.
	if len(where(w.api.objects, func(c *corev1.PersistentVolumeClaim) bool { return c.Spec.DataSource == nil })) >= 2 {
		return false
	}
	w.submit(w.newClaim("shop", oneOf(w, w.admin.classes...).Name, gibibyte), 0)
	return true
}

func (w *world) createAnnotated() bool {
	class := pick[*v1alpha1.VolumeClass](w, nil)
	if class == nil || w.isFull() || w.pickAnnotated() != nil {
		return false
	}
	w.createWorkload("shop", "", class.Name, 1)
	return true
}

// derivedClaim returns a claim that is usually in the namespace and class of its source.
func (w *world) derivedClaim(namespace, class string, size int64) *corev1.PersistentVolumeClaim {
	if w.chance(25) || class == "" {
		class = oneOf(w, w.admin.classes...).Name
	}
	return w.newClaim(namespace, class, size)
}

// setSource gives a claim a dataSource of its own namespace, and may move the claim to another one.
func (w *world) setSource(claim *corev1.PersistentVolumeClaim, group *string, kind, name string) {
	claim.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: group, Kind: kind, Name: name}
	claim.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: group, Kind: kind, Name: name}
	if w.chance(20) {
		claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}
	}
	if claim.Namespace == "shop" && w.chance(15) {
		metav1.SetMetaDataAnnotation(&claim.ObjectMeta, v1alpha1.AnnotationSourceNamespace, claim.Namespace)
		claim.Namespace = "lab"
	}
}

func requestOf(c *corev1.PersistentVolumeClaim) int64 {
	return c.Spec.Resources.Requests.Storage().Value()
}

func (w *world) cloneClaim() bool {
	source := w.pickBoundClaim()
	if source == nil || w.isFull() {
		return false
	}
	claim := w.derivedClaim(source.Namespace, *source.Spec.StorageClassName, requestOf(source))
	w.setSource(claim, nil, "PersistentVolumeClaim", source.Name)
	w.submit(claim, w.promises.expected[source.Name])
	return true
}

func (w *world) growClaim() bool {
	claim := w.pickBoundClaim()
	if claim == nil || pvc.ReadOnly(&claim.Spec) {
		return false
	}
	edit(w, claim, func(c *corev1.PersistentVolumeClaim) {
		c.Spec.Resources.Requests = pvc.Storage(requestOf(c) + gibibyte)
	})
	return true
}

func (w *world) changeReplicas() bool {
	o := pick(w, func(o *v1alpha1.VolumeObject) bool { return o.Status.Phase == v1alpha1.VolumeReady })
	if o == nil {
		return false
	}
	edit(w, o, func(o *v1alpha1.VolumeObject) {
		o.Spec.Replicas = map[bool]int{true: 1, false: 3}[o.Spec.Replicas == 3]
	})
	return true
}

func (w *world) workloadsOf(claim *corev1.PersistentVolumeClaim) []*appsv1.StatefulSet {
	return where(w.api.objects, func(s *appsv1.StatefulSet) bool { return claimOf(&s.Spec.Template.Spec) == claim.Name })
}

func (w *world) shareClaim() bool {
	claim := w.pickBoundClaim()
	if claim == nil || len(w.workloadsOf(claim)) > 1 {
		return false
	}
	w.createWorkload(claim.Namespace, claim.Name, "", 1)
	return true
}

func (w *world) scaleWorkload() bool {
	set := pick[*appsv1.StatefulSet](w, nil)
	if set != nil {
		edit(w, set, func(s *appsv1.StatefulSet) { s.Spec.Replicas = new(1 - *s.Spec.Replicas) })
	}
	return set != nil
}

func (w *world) pickRunningPod() *corev1.Pod {
	return pick(w, func(pod *corev1.Pod) bool { return pod.Namespace != system && pod.Status.Phase == corev1.PodRunning })
}

func (w *world) restartPod() bool {
	pod := w.pickRunningPod()
	if pod != nil {
		w.remove(pod)
	}
	return pod != nil
}

func (w *world) writeSomewhere() bool {
	pod := w.pickRunningPod()
	return pod != nil && w.tryWrite(pod)
}

func (w *world) tryWrite(pod *corev1.Pod) bool {
	o, n := w.volumeOfPod(pod), w.node(pod.Spec.NodeName)
	return o != nil && !o.Spec.ReadOnly && n != nil && n.mounts[pod.UID] != nil && n.mounts[pod.UID].open && w.write(pod, o)
}

// write adds a version to a volume, and reports whether that was acknowledged.
func (w *world) write(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	g, p := w.groupOf(o), &w.promises
	next := version(len(p.writes))
	if o.KeeperOwned() && w.servingKeeper(o) == nil || w.isHeld(o) || !w.commitState(o, state{next, g.epoch}) {
		return false
	}
	w.violate("a released volume is not written", w.checkNotReleased(o))
	w.node(pod.Spec.NodeName).observe(o) // a sidecar learns of a new size from its node
	p.writes = append(p.writes, write{parent: p.latest[o.ID()], size: o.Spec.Size, volume: o.ID()})
	p.latest[o.ID()], p.expected[dataName(pod)], p.writtenTo[dataName(pod)] = next, next, o.ID()
	w.log("%s writes version %d", pod.Name, next)
	return true
}

// dataName returns the name under which users know a pod's data: that of its claim or its workload.
func dataName(pod *corev1.Pod) string { return cmp.Or(claimOf(&pod.Spec), pod.OwnerReferences[0].Name) }

func retains(pv *corev1.PersistentVolume) bool {
	return pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain
}

func (w *world) retainVolume() bool {
	pv := pick(w, func(pv *corev1.PersistentVolume) bool {
		return pv.Status.Phase == corev1.VolumeBound && !retains(pv)
	})
	if pv != nil {
		edit(w, pv, func(pv *corev1.PersistentVolume) {
			pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		})
	}
	return pv != nil
}

// deleteBoundPV deletes a PersistentVolume before its claim. Kubernetes keeps it until it is released.
func (w *world) deleteBoundPV() bool {
	pv := pick(w, func(pv *corev1.PersistentVolume) bool { return pv.Status.Phase == corev1.VolumeBound })
	if pv != nil {
		w.promises.noteRetention(pv)
		edit(w, pv, func(pv *corev1.PersistentVolume) { pv.Finalizers = append(pv.Finalizers, volumeProtection) })
		w.remove(pv)
	}
	return pv != nil
}

func (w *world) pvsOf(o *v1alpha1.VolumeObject) []*corev1.PersistentVolume {
	handle := cmp.Or(o.Status.ImportedFrom, pvc.HandleOf(o).String())
	return where(w.api.objects, func(pv *corev1.PersistentVolume) bool { return pv.Spec.CSI.VolumeHandle == handle })
}

// claimExisting binds a new claim to a retained PersistentVolume, or to an undeleted Volume.
func (w *world) claimExisting() bool {
	o := pick(w, func(o *v1alpha1.VolumeObject) bool {
		pvs := w.pvsOf(o)
		if len(pvs) == 1 && w.claim(pvs[0].Spec.ClaimRef.Namespace, pvs[0].Spec.ClaimRef.Name) != nil || w.isHandedOver(pvc.HandleOf(o)) {
			return false
		}
		return o.Spec.Claim != "" && !o.AwaitsSource() && (len(pvs) == 0 && volume.IsRevived(o) || len(pvs) == 1 &&
			pvs[0].Status.Phase == corev1.VolumeReleased && retains(pvs[0]) && !deleting(pvs[0]))
	})
	if o == nil || w.claim(o.Namespace, o.Spec.Claim) != nil {
		return false
	}
	claim := w.newClaim(o.Namespace, o.Spec.Class, o.Spec.Size)
	if claim.Spec.VolumeName, claim.Spec.VolumeMode = w.newName("pv"), pvc.ModeOf(o); o.Spec.ReadOnly {
		claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}
	}
	pvs := w.pvsOf(o)
	if len(pvs) == 1 {
		claim.Spec.VolumeName = pvs[0].Name
	}
	w.submit(claim, w.promises.expectedIn(o))
	pv := pvc.NewPersistentVolume(claim.Spec.VolumeName, o, claim, corev1.PersistentVolumeReclaimRetain)
	if len(pvs) == 1 {
		edit(w, pvs[0], func(retained *corev1.PersistentVolume) { retained.Spec.ClaimRef = pv.Spec.ClaimRef })
	} else {
		w.create(pv)
	}
	return true
}

// undelete does what kubectl remora undelete does.
func (w *world) undelete() bool {
	m := pick(w, func(m *corev1.ConfigMap) bool {
		t, ok := w.tombstoneIn(m)
		return ok && !t.Purge && w.api.objects.current(t.Volume) == nil
	})
	if m == nil {
		return false
	}
	t, _ := w.tombstoneIn(m)
	t.Until = time.Now().Add(time.Hour)
	edit(w, m, func(m *corev1.ConfigMap) { m.Data = t.ConfigMap("").Data })
	o := volume.Undeleted(t.Volume)
	w.create(o)
	w.groupOf(o).changedAt = time.Now() // its nodes have no guards yet
	delete(w.promises.discarded, o.ID())
	return true
}

func (w *world) deleteClaim() bool {
	claim := pick[*corev1.PersistentVolumeClaim](w, nil)
	if claim != nil {
		w.removeClaim(claim)
	}
	return claim != nil
}

// removeClaim deletes a claim and its workloads.
func (w *world) removeClaim(claim *corev1.PersistentVolumeClaim) {
	for _, set := range w.workloadsOf(claim) {
		w.remove(set)
	}
	w.remove(claim)
}

// deleteWorkload leaves a claim behind unless the workload owns it, and a Volume unless its class
// reclaims it.
func (w *world) deleteWorkload() bool {
	set := pick[*appsv1.StatefulSet](w, nil)
	if set != nil {
		w.remove(set)
	}
	return set != nil
}

// deleteVolume deletes a Volume directly, even if a claim is bound to it.
func (w *world) deleteVolume() bool {
	o := pick(w, func(o *v1alpha1.VolumeObject) bool { return o.Spec.Claim != "" || w.workloadOfVolume(o) == nil })
	if o != nil {
		w.promises.discarded[o.ID()] = true
		w.remove(o)
	}
	return o != nil
}

// workloadOfVolume returns the StatefulSet of an annotated volume, or nil.
func (w *world) workloadOfVolume(o *v1alpha1.VolumeObject) *appsv1.StatefulSet {
	return find[*appsv1.StatefulSet](w.api.objects, o.Namespace, o.Status.Workload[len("StatefulSet/"):])
}
