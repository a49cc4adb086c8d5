package simulation

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	labelName              = "app.kubernetes.io/name"
	claimProtection        = "kubernetes.io/pvc-protection"
	volumeProtection       = "kubernetes.io/pv-protection"
	annotationProvisioner  = "volume.kubernetes.io/storage-provisioner"
	annotationSelectedNode = "volume.kubernetes.io/selected-node"
	// annotatedVolume is the name of the only volume of each pod.
	annotatedVolume = "data"
)

// runKubernetes gives each of Kubernetes' controllers a turn.
func (w *world) runKubernetes() {
	w.syncNodeObjects()
	collectGarbage[*corev1.Pod](w)
	collectGarbage[*corev1.PersistentVolumeClaim](w)
	collectGarbage[*storagev1.CSIStorageCapacity](w)
	for set := range each[*appsv1.StatefulSet](w.api.objects) {
		w.syncStatefulSet(set)
	}
	for claim := range each[*corev1.PersistentVolumeClaim](w.api.objects) {
		w.syncClaim(claim)
	}
	for pv := range each[*corev1.PersistentVolume](w.api.objects) {
		ref := pv.Spec.ClaimRef
		if claim := w.claim(ref.Namespace, ref.Name); (claim == nil || claim.UID != ref.UID) &&
			pv.Status.Phase != corev1.VolumeReleased {
			edit(w, pv, func(pv *corev1.PersistentVolume) { pv.Status.Phase = corev1.VolumeReleased })
		} else if i := slices.Index(pv.Finalizers, volumeProtection); i >= 0 && pv.Status.Phase == corev1.VolumeReleased {
			edit(w, pv, func(pv *corev1.PersistentVolume) { pv.Finalizers = slices.Delete(pv.Finalizers, i, i+1) })
		}
	}
	for pod := range each[*corev1.Pod](w.api.objects) {
		switch {
		case pod.Name == controllerPod:
		case pod.Spec.NodeName == "":
			w.schedulePod(pod)
		case find[*corev1.Node](w.api.objects, "", pod.Spec.NodeName) == nil:
			w.commit(pod, true)
		}
	}
}

// syncNodeObjects makes the Node objects reflect the machines.
func (w *world) syncNodeObjects() {
	for o := range each[*corev1.Node](w.api.objects) {
		if w.node(o.Name) == nil {
			w.remove(o)
		}
	}
	for _, n := range w.nodes {
		want := corev1.NodeSpec{Unschedulable: !n.cordonedSince.IsZero() || n.cordonedOnly}
		if (!n.up || n.noAPI) && time.Since(n.downSince) > 40*time.Second {
			want.Taints = append(want.Taints, corev1.Taint{Key: corev1.TaintNodeUnreachable,
				Effect: corev1.TaintEffectNoSchedule})
		}
		if n.evacuating {
			want.Taints = append(want.Taints, corev1.Taint{Key: v1alpha1.TaintEvacuate, Effect: corev1.TaintEffectNoSchedule})
		}
		switch o := find[*corev1.Node](w.api.objects, "", n.name); {
		case o == nil:
			w.create(&corev1.Node{Spec: want, Name: n.name,
				Labels: map[string]string{corev1.LabelHostname: n.name, corev1.LabelTopologyZone: n.zone}})
		case o.Spec.Unschedulable != want.Unschedulable || !slices.Equal(o.Spec.Taints, want.Taints):
			edit(w, o, func(o *corev1.Node) { o.Spec = want })
		}
	}
}

// collectGarbage deletes the objects of one kind whose owner no longer exists.
func collectGarbage[T client.Object](w *world) {
	for o := range each[T](w.api.objects) {
		for _, ref := range o.GetOwnerReferences() {
			k := reflect.TypeFor[*appsv1.StatefulSet]()
			if ref.Kind == "PodDisruptionBudget" {
				k = reflect.TypeFor[*policyv1.PodDisruptionBudget]()
			}
			if owner := w.api.objects.get(k, o.GetNamespace(), ref.Name); (owner == nil || owner.GetUID() != ref.UID) &&
				!deleting(o) {
				w.count("effect: an object is deleted with its owner")
				w.remove(o)
			}
		}
	}
}

func ownedBy(set *appsv1.StatefulSet) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set.Name, UID: set.UID,
		Controller: new(true)}}
}

// syncStatefulSet creates or deletes the only pod of a workload.
func (w *world) syncStatefulSet(set *appsv1.StatefulSet) {
	switch pod := find[*corev1.Pod](w.api.objects, set.Namespace, set.Name+"-0"); {
	case pod != nil && *set.Spec.Replicas == 0:
		w.remove(pod)
	case pod == nil && *set.Spec.Replicas > 0:
		template := set.Spec.Template.DeepCopy()
		pod = &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
		pod.Namespace, pod.Name, pod.OwnerReferences = set.Namespace, set.Name+"-0", ownedBy(set)
		w.inject(pod)
		setRunning(pod, false)
		w.hideNewClient(pod)
		w.create(pod)
	}
}

// injection is the part of the webhook's status annotation that the controller and doctor read.
type injection struct {
	Volumes []string `json:"volumes,omitempty"`
	Nodes   []string `json:"nodes,omitempty"`
	webhook.Preference
}

// inject adds what the webhook would: the sidecar, and the nodes to which the pod is restricted.
func (w *world) inject(pod *corev1.Pod) {
	var status injection
	sidecar := corev1.Container{Name: webhook.ContainerName}
	if claimOf(&pod.Spec) == "" {
		status.Volumes = []string{annotatedVolume}
		sidecar.Args = []string{"--volume=name=data,size=1073741824,replicas=3,sealing=on,trace=every,class=" + pod.Annotations[annotationClass]}
		if class := w.class(pod.Annotations[annotationClass]); class != nil && class.Spec.Bucket.URL != "" {
			sidecar.Env = []corev1.EnvVar{{Name: spec.BucketVariable, Value: `{"data":{"class":"` + class.Name + `"}}`}}
		}
	}
	if o := w.volumeOfPod(pod); o != nil && !o.Shared() {
		repels := func(node string) bool { return !webhook.MayRunOn(pod, w.nodeObject(node)) }
		if only := volume.Pins(o); only != "" {
			status.Nodes = []string{only}
		} else if status.Avoided = slices.DeleteFunc(slices.Clone(o.Status.Avoid), repels); len(w.usersOf(o)) > 0 &&
			!repels(o.PodNode()) && !slices.Contains(o.Status.Avoid, o.PodNode()) {
			status.Nodes = []string{o.PodNode()}
		}
	} else if o != nil {
		status.Avoided = o.Status.Avoid
	}
	text, err := json.Marshal(status)
	must(err)
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, spec.KeyStatus, string(text))
	pod.Spec.InitContainers = []corev1.Container{sidecar}
}

// claimOf returns the name of a pod's claim, or "" if the pod has an annotated volume.
func claimOf(pod *corev1.PodSpec) string {
	if len(pod.Volumes) == 0 {
		return ""
	}
	return pod.Volumes[0].PersistentVolumeClaim.ClaimName
}

func (w *world) claim(namespace, name string) *corev1.PersistentVolumeClaim {
	return find[*corev1.PersistentVolumeClaim](w.api.objects, namespace, name)
}

// handleOfClaim returns the volume to which a claim is bound, or the zero Handle. claim may be nil.
func (w *world) handleOfClaim(claim *corev1.PersistentVolumeClaim) (h pvc.Handle) {
	if claim != nil {
		if pv := find[*corev1.PersistentVolume](w.api.objects, "", claim.Spec.VolumeName); pv != nil {
			h, _ = pvc.ParseHandle(pv.Spec.CSI.VolumeHandle)
		}
	}
	return h
}

func (w *world) volumeOf(h pvc.Handle) *v1alpha1.VolumeObject {
	if o := find[*v1alpha1.VolumeObject](w.api.objects, h.Namespace, h.Name); o != nil && o.ID() == h.ID {
		return o
	}
	return nil
}

func (w *world) volumeOfPod(pod *corev1.Pod) *v1alpha1.VolumeObject {
	if name := claimOf(&pod.Spec); name != "" {
		return w.volumeOfClaim(w.claim(pod.Namespace, name))
	}
	return find[*v1alpha1.VolumeObject](w.api.objects, pod.Namespace, annotatedVolume+"-"+pod.Name)
}

// usersOf returns the existing pods among a volume's owner and guests.
func (w *world) usersOf(o *v1alpha1.VolumeObject) (pods []*corev1.Pod) {
	for _, user := range append([]v1alpha1.Guest{{Pod: o.Status.OwnerPod, UID: o.Status.OwnerUID}}, o.Status.Guests...) {
		if pod := find[*corev1.Pod](w.api.objects, o.Namespace, user.Pod); pod != nil && string(pod.UID) == user.UID {
			pods = append(pods, pod)
		}
	}
	return pods
}

// syncClaim binds a claim, requests its provisioning, or completes its deletion.
func (w *world) syncClaim(claim *corev1.PersistentVolumeClaim) {
	if deleting(claim) {
		uses := func(pod *corev1.Pod) bool { return pod.Spec.NodeName != "" && claimOf(&pod.Spec) == claim.Name }
		if len(where(w.api.objects, uses)) == 0 {
			edit(w, claim, func(c *corev1.PersistentVolumeClaim) { c.Finalizers = nil })
		}
		return
	}
	if claim.Status.Phase == corev1.ClaimBound {
		return
	}
	for pv := range each[*corev1.PersistentVolume](w.api.objects) {
		if pv.Spec.ClaimRef.UID == claim.UID && (!deleting(pv) || claim.Spec.VolumeName == pv.Name) {
			edit(w, pv, func(pv *corev1.PersistentVolume) { pv.Status.Phase = corev1.VolumeBound })
			edit(w, claim, func(c *corev1.PersistentVolumeClaim) {
				c.Spec.VolumeName, c.Status.Phase, c.Status.Capacity = pv.Name, corev1.ClaimBound, pv.Spec.Capacity.DeepCopy()
			})
			w.count("outcome: a claim is bound")
			return
		}
	}
	class := find[*storagev1.StorageClass](w.api.objects, "", *claim.Spec.StorageClassName)
	due := *class.VolumeBindingMode == storagev1.VolumeBindingImmediate || claim.Annotations[annotationSelectedNode] != ""
	if due && claim.Annotations[annotationProvisioner] == "" {
		edit(w, claim, func(c *corev1.PersistentVolumeClaim) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, annotationProvisioner, pvc.Driver)
		})
	}
}

// schedulePod gives a pod a node, once its claim is bound.
func (w *world) schedulePod(pod *corev1.Pod) {
	claim := w.claim(pod.Namespace, claimOf(&pod.Spec))
	if claimOf(&pod.Spec) != "" && (claim == nil || deleting(claim)) {
		return
	}
	unbound := claim != nil && claim.Status.Phase != corev1.ClaimBound
	if unbound && claim.Annotations[annotationSelectedNode] != "" {
		return
	}
	switch node := w.chooseNode(pod, claim); {
	case node == "" && len(pod.Status.Conditions) == 0:
		edit(w, pod, func(pod *corev1.Pod) {
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse,
				Reason: corev1.PodReasonUnschedulable, Message: "no node matches"}}
		})
	case node == "":
	case unbound:
		edit(w, claim, func(c *corev1.PersistentVolumeClaim) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, annotationSelectedNode, node)
		})
		w.syncClaim(w.claim(claim.Namespace, claim.Name))
	default:
		edit(w, pod, func(pod *corev1.Pod) { pod.Spec.NodeName, pod.Status.Conditions = node, nil })
	}
}

// chooseNode returns a node that accepts a pod, usually one with a replica, or "". claim may be
// nil.
func (w *world) chooseNode(pod *corev1.Pod, claim *corev1.PersistentVolumeClaim) string {
	var status injection
	must(json.Unmarshal([]byte(pod.Annotations[spec.KeyStatus]), &status))
	var open, preferred []string
	o := w.volumeOfPod(pod)
	for n := range each[*corev1.Node](w.api.objects) {
		if n.Spec.Unschedulable || len(n.Spec.Taints) > 0 || slices.Contains(status.Avoided, n.Name) ||
			len(status.Nodes) > 0 && !slices.Contains(status.Nodes, n.Name) {
			continue
		}
		if claim != nil && claim.Annotations[annotationSelectedNode] == n.Name && (o == nil || !o.HadPod()) {
			return n.Name
		}
		if open = append(open, n.Name); o != nil && volume.HasMember(new(o.Volume()), n.Name) && w.chance(80) &&
			(!w.remote || w.chance(30)) {
			preferred = append(preferred, n.Name)
		}
	}
	return cmp.Or(oneOf(w, preferred...), oneOf(w, open...))
}

func setRunning(pod *corev1.Pod, running bool) {
	pod.Status = corev1.PodStatus{Phase: corev1.PodPending}
	if running {
		pod.Status = corev1.PodStatus{Phase: corev1.PodRunning,
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
	}
}
