package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/pvc"
	remorawebhook "github.com/remora-storage/remora/webhook/admission"
	"github.com/remora-storage/remora/webhook/spec"
)

const firstBucket, secondBucket = "s3://first", "s3://second"

// admin is what the cluster's administrator knows.
type admin struct {
	classes     []*v1alpha1.VolumeClass // as they were installed
	recoveryKey string
	rewrapped   string          // the message of the last event KeysRewrapped
	lost, held  []catalogOnFile // the catalogs that need a repair, and those that a repair has pinned
}

// catalogOnFile has the arguments of remora bucket repair.
type catalogOnFile struct {
	in     *tenantBucket
	volume pack.Volume
	name   string
	key    []byte
}

func newRecoveryKey() string {
	public, _, err := recoverykey.Generate()
	must(err)
	return public.String()
}

// installClasses creates the VolumeClasses, each with a StorageClass of the same name.
func (w *world) installClasses(adjust func(*v1alpha1.VolumeClass, *storagev1.StorageClass)) {
	w.admin.recoveryKey = newRecoveryKey()
	for _, url := range []string{oneOf(w, firstBucket, firstBucket, firstBucket, ""), oneOf(w, firstBucket, secondBucket, "")} {
		class := &v1alpha1.VolumeClass{APIVersion: v1alpha1.APIVersion,
			Kind:       v1alpha1.KindVolumeClass,
			ObjectMeta: named("", w.newName("class"))}
		if w.standbys {
			url = firstBucket
			class.Spec.Ship, class.Spec.Standby = "30s", &v1alpha1.StandbyPolicy{}
		}
		class.Spec.BlockNamespaces = []string{"*"}
		w.setBucket(class, url)
		w.setPolicy(class)
		w.admin.classes = append(w.admin.classes, class)
		parameters := map[string]string{spec.AttrClass: class.Name}
		if w.sharesAcrossNodes(class.Name) {
			parameters[spec.ParameterSharing] = spec.SharingCluster
		} else if w.remote {
			class.Spec.Locality = v1alpha1.LocalityPreferred
		}
		storage := &storagev1.StorageClass{ObjectMeta: named("", class.Name), Provisioner: pvc.Driver, Parameters: parameters,
			VolumeBindingMode: new(oneOf(w, storagev1.VolumeBindingImmediate, storagev1.VolumeBindingWaitForFirstConsumer))}
		if adjust != nil {
			adjust(class, storage)
		}
		if !w.applyClass(nil, class) {
			panic("the webhook refuses a new class")
		}
		w.create(storage)
	}
}

func (w *world) setBucket(class *v1alpha1.VolumeClass, url string) {
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: url, Secret: "bucket", RecoveryKey: w.admin.recoveryKey}
	if url == "" {
		class.Spec.Bucket, class.Spec.EvictAbove, class.Spec.Snapshots.Keep = v1alpha1.BucketSpec{}, "", nil
	}
}

func (w *world) setPolicy(class *v1alpha1.VolumeClass) {
	s := &class.Spec
	s.Replicas, s.KeepFor = new(oneOf(w, 1, 3, 3)), oneOf(w, "0s", "30s", "2m", "5m")
	s.Reclaim = oneOf(w, v1alpha1.ReclaimRetain, v1alpha1.ReclaimDelete)
	if s.Bucket.URL != "" {
		s.EvictAbove, s.Snapshots.Keep = oneOf(w, "", "", "", "1Gi"), oneOf(w, nil, new(1), new(2))
		s.Restore = oneOf(w, "", "", v1alpha1.RestoreLazy, v1alpha1.RestoreFull)
	}
	if s.Standby != nil {
		s.Standby = &v1alpha1.StandbyPolicy{Warm: s.EvictAbove == "" && w.chance(50)}
	}
}

// applyClass creates, changes or deletes a class, and reports whether the real webhook has admitted
// that.
func (w *world) applyClass(old, next *v1alpha1.VolumeClass) bool {
	req := admissionv1.AdmissionRequest{Kind: metav1.GroupVersionKind{Kind: v1alpha1.KindVolumeClass},
		Operation: admissionv1.Update}
	if old == nil {
		req.Operation = admissionv1.Create
	} else {
		req.Name, req.OldObject.Raw = old.Name, encode(old)
	}
	if next == nil {
		req.Operation = admissionv1.Delete
	} else {
		req.Name, req.Object.Raw = next.Name, encode(next)
	}
	if r := remorawebhook.ValidateObject(w.ctx, reader{objects: w.api.objects},
		admission.Request{AdmissionRequest: req}); !r.Allowed {
		w.log("the webhook refuses: %s", r.Result.Message)
		w.count("outcome: the webhook protects a class")
		return false
	}
	w.promises.noteClass(old, next)
	switch {
	case old == nil:
		w.create(copyOf(next))
	case next == nil:
		w.violate("a class that a Volume uses is kept", w.checkUnused(old))
		w.remove(old)
	default:
		w.update(next)
	}
	return true
}

func encode(class *v1alpha1.VolumeClass) []byte {
	text, err := json.Marshal(class)
	must(err)
	return text
}

func copyOf(class *v1alpha1.VolumeClass) *v1alpha1.VolumeClass {
	return class.DeepCopyObject().(*v1alpha1.VolumeClass)
}

func (w *world) editSomeClass(change func(*v1alpha1.VolumeClass)) bool {
	old := pick[*v1alpha1.VolumeClass](w, nil)
	if old == nil {
		return false
	}
	next := copyOf(old)
	change(next)
	return !slices.Equal(encode(old), encode(next)) && w.applyClass(old, next)
}

func (w *world) changeClass() bool { return w.editSomeClass(w.setPolicy) }

func (w *world) toggleClass() bool {
	installed := oneOf(w, w.admin.classes...)
	if current := w.class(installed.Name); current != nil {
		return w.applyClass(current, nil)
	}
	return w.chance(30) && w.applyClass(nil, installed)
}

func (w *world) changeWorkloadClass() bool {
	set, class := w.pickAnnotated(), pick[*v1alpha1.VolumeClass](w, nil)
	if set == nil || class == nil || set.Spec.Template.Annotations[annotationClass] == class.Name {
		return false
	}
	edit(w, set, func(s *appsv1.StatefulSet) { s.Spec.Template.Annotations[annotationClass] = class.Name })
	w.remove(&corev1.Pod{ObjectMeta: named(set.Namespace, set.Name+"-0")})
	return true
}

// rotateWrappingKey adds a version to the transit key, or first makes Remora use the key service.
func (w *world) rotateWrappingKey() bool {
	if w.keyService.enabled {
		w.keyService.version++
	} else {
		w.keyService.enabled = true
		w.restartController(time.Second)
	}
	return true
}

func (w *world) rotateRecoveryKey() bool {
	retired := w.admin.recoveryKey
	w.admin.recoveryKey = newRecoveryKey()
	rotated := false
	for old := range each[*v1alpha1.VolumeClass](w.api.objects) {
		if next := copyOf(old); old.Spec.Bucket.URL != "" {
			next.Spec.Bucket.RecoveryKey, next.Spec.Bucket.RetiredKey = w.admin.recoveryKey, retired
			rotated = w.applyClass(old, next) || rotated
		}
	}
	return rotated
}

// runAdmin continues the procedures that the administrator has begun.
func (w *world) runAdmin() {
	k := &w.keyService
	if k.minVersion < k.version && strings.HasSuffix(w.admin.rewrapped, fmt.Sprint("vault:v", k.version)) {
		k.minVersion = k.version
		w.log("the administrator retires the wrapping keys before version %d", k.version)
		w.count("action: retire old wrapping keys")
	}
	for _, n := range w.nodes {
		if !n.cordonedSince.IsZero() && n.up {
			w.continueDrain(n)
		}
	}
}

// repairCatalog repairs a lost catalog. As docs/backup/bucket.md says, only volumes that restore
// their own pins need a hold.
func (w *world) repairCatalog() bool {
	if len(w.admin.lost) == 0 {
		return false
	}
	c, hold := w.admin.lost[0], oneOf(w, 0, 0, bucketrepair.DefaultHold)
	w.admin.lost = w.admin.lost[1:]
	for _, n := range w.nodes {
		for _, r := range n.records {
			for _, p := range r.replicas {
				ofOrigin, ofCold := p.origin != nil && p.origin.volume == c.volume, p.cold != nil && p.cold.volume == c.volume
				if ofOrigin || ofCold {
					p.repinAt = time.Now().Add(w.between(0, 2*time.Minute))
				}
				if ofCold || ofOrigin && r.object.Status.Source.ID == "" {
					hold = bucketrepair.DefaultHold
				}
			}
		}
	}
	if hold > 0 {
		w.admin.held = append(w.admin.held, c)
	}
	w.repair(c, hold)
	return true
}

func (w *world) repair(c catalogOnFile, hold time.Duration) {
	_, err := bucketrepair.Run(w.ctx, bucketrepair.Config{Tenant: c.in.namespace, Name: c.name, Hold: hold,
		Source: &catalogue.Client{Bucket: c.in.direct, Volume: c.volume, Keys: sealKeys(c.key, c.in.namespace)}})
	w.log("repaired %s with a hold of %v:%s", c.volume, hold, c.in.describe(c.volume.Catalogue()))
	w.violate("a lost catalog can be repaired", err)
	w.changed = true
}

func (w *world) pickNode(match func(*node) bool) *node {
	return oneOf(w, slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !match(n) })...)
}

func (w *world) evacuateNode() bool {
	n := w.pickNode(func(n *node) bool { return !n.evacuating })
	if n != nil {
		n.evacuating = true
		w.after(w.between(10*time.Second, 3*time.Minute), func() { n.evacuating = false })
	}
	return n != nil
}

// drainNode cordons a node. Several drains may overlap, as in a rolling upgrade.
func (w *world) drainNode() bool {
	n := w.pickNode(func(n *node) bool { return n.up && n.cordonedSince.IsZero() && !n.cordonedOnly })
	if n == nil {
		return false
	}
	n.cordonedSince = time.Now()
	w.after(w.between(time.Minute, 5*time.Minute), n.endDrain)
	return true
}

func (n *node) endDrain() {
	n.cordonedSince, n.drained = time.Time{}, false
	n.powerOn()
}

// continueDrain evicts the pods of a cordoned node, and shuts the node down when none is left.
func (w *world) continueDrain(n *node) {
	if o := find[*corev1.Node](w.api.objects, "", n.name); o == nil || !o.Spec.Unschedulable {
		return
	}
	pods := where(w.api.objects, func(pod *corev1.Pod) bool { return pod.Spec.NodeName == n.name })
	for _, pod := range pods {
		if pod.Namespace != system {
			w.remove(pod)
		} else if !deleting(pod) && w.mayEvict(pod) {
			n.drained = true
			w.log("the guard of %s is evicted", n.name)
			w.count("outcome: a guard is evicted")
			w.violate("no drain breaks a quorum", w.checkDrain(n))
			w.remove(pod)
		}
	}
	if len(pods) == 0 {
		n.powerOff()
	}
}

// mayEvict applies the eviction webhook and the PodDisruptionBudgets to a guard.
func (w *world) mayEvict(guard *corev1.Pod) bool {
	labeled := func(pod *corev1.Pod) bool { return pod.Labels[rules.LabelMayGo] != "" }
	ready := len(where(w.api.objects, func(pod *corev1.Pod) bool { return labeled(pod) && rules.Ready(pod) }))
	for budget := range each[*policyv1.PodDisruptionBudget](w.api.objects) {
		if least := budget.Spec.MinAvailable; least != nil && rules.Ready(guard) && ready <= least.IntValue() {
			return false
		}
	}
	return labeled(guard)
}
