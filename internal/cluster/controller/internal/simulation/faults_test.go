package simulation

import (
	"reflect"
	"slices"
	"strings"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/pack"
)

// faults holds the time at which each lasting fault ends.
type faults struct {
	apiFlaky, bucketFlaky, bucketDown, keyServiceDown time.Time

	volumesStale time.Time // when the last stall of the cache of Volumes ends
	backup       *backup

	controllerIsolated bool
}

// strikes decides whether a request fails during a period of flakiness.
func (w *world) strikes(until time.Time, effect string) bool {
	if !time.Now().Before(until) || !w.chance(12) {
		return false
	}
	w.count(effect)
	return true
}

// begin starts a lasting fault, unless it is in effect already.
func (w *world) begin(until *time.Time) bool {
	if time.Now().Before(*until) {
		return false
	}
	*until = time.Now().Add(w.between(5*time.Second, 90*time.Second))
	return true
}

func (w *world) disturbAPI() bool    { return w.begin(&w.faults.apiFlaky) }
func (w *world) disturbBucket() bool { return w.begin(&w.faults.bucketFlaky) }
func (w *world) stopBucket() bool    { return w.begin(&w.faults.bucketDown) }
func (w *world) stopKeyService() bool {
	return w.keyService.enabled && w.begin(&w.faults.keyServiceDown)
}

func (w *world) crashController() bool {
	if w.controller == nil {
		return false
	}
	w.restartController(w.between(time.Second, time.Minute))
	return true
}

func (w *world) doomController() bool {
	c := w.controller
	if c == nil || c.writesLeft > 0 {
		return false
	}
	c.writesLeft = 1 + w.rng.IntN(12)
	return true
}

const maxStall = 45 * time.Second

// stallCache makes the controller's cache of one kind fall behind the others.
func (w *world) stallCache() bool {
	return w.stallWatch(reflect.TypeOf(oneOf[any](w, &v1alpha1.VolumeObject{}, &v1alpha1.VolumeObject{}, &v1alpha1.Snapshot{},
		&snapv1.VolumeSnapshotContent{}, &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}, &corev1.Pod{},
		&corev1.ConfigMap{}, &corev1.Secret{}, &corev1.Node{}, &coordinationv1.Lease{}, &policyv1.PodDisruptionBudget{},
		&v1alpha1.VolumeClass{})))
}

// hideNewClient sometimes stalls the watch of pods as a pod with a shared volume is created. Hardly any
// stall would meet one by chance.
func (w *world) hideNewClient(pod *corev1.Pod) {
	if o := w.volumeOfPod(pod); !w.calm && o != nil && o.Shared() && w.chance(15) {
		w.stallWatch(reflect.TypeFor[*corev1.Pod]())
	}
}

func (w *world) stallWatch(k kind) bool {
	c := w.controller
	if c == nil || c.cache == nil || c.cache.isStalled(k) {
		return false
	}
	d := w.between(2*time.Second, maxStall)
	c.cache.stalled[k] = time.Now().Add(d)
	if k == reflect.TypeFor[*v1alpha1.VolumeObject]() {
		w.faults.volumesStale = c.cache.stalled[k]
	}
	w.after(d, func() { w.changed = true })
	w.log("the watch of %v stalls for %v", k, d)
	return true
}

// skewClock changes the clock of a node or of the API server, within what
// docs/operate/replication.md allows.
func (w *world) skewClock() bool {
	skew := w.between(-150*time.Second, 150*time.Second)
	if w.chance(25) {
		w.api.skew = skew
	} else {
		oneOf(w, w.nodes...).skew = skew
	}
	return true
}

func (w *world) crashNode() bool {
	n := w.pickNode(func(n *node) bool { return n.up })
	if n == nil {
		return false
	}
	n.powerOff()
	w.after(w.between(5*time.Second, 5*time.Minute), n.powerOn)
	return true
}

// loseNode destroys a node. The administrator later deletes its Node object, and adds another node.
func (w *world) loseNode() bool {
	n := w.pickNode(func(n *node) bool { return n.up })
	if n == nil || !w.eraseDisk(n) {
		return false
	}
	n.destroyed = true
	w.after(w.between(10*time.Second, 3*time.Minute), func() { w.replaceNode(n) })
	return true
}

func (w *world) replaceNode(n *node) {
	if i := slices.Index(w.nodes, n); i >= 0 {
		w.log("%s is replaced", n.name)
		w.nodes, w.changed = slices.Delete(w.nodes, i, i+1), true
		w.addNode()
	}
}

func (w *world) wipeNode() bool {
	n := w.pickNode(func(n *node) bool { return n.up })
	if n == nil || !w.eraseDisk(n) {
		return false
	}
	w.after(w.between(5*time.Second, time.Minute), n.powerOn)
	return true
}

// eraseDisk stops a node, and destroys its disk. Nothing is promised any more for a volume that
// cannot survive that. To keep such volumes rare, it usually refuses if there would be one.
func (w *world) eraseDisk(n *node) bool {
	w.checkSafety()
	records := n.records
	n.records = nil
	var casualties []string
	for _, r := range records {
		unborn := r.object.Status.Phase == v1alpha1.VolumePending && len(r.replicas) > 0
		if id := r.object.ID(); unborn || w.groups[id] != nil && w.checkDurable(r.object) != nil {
			casualties = append(casualties, id)
		}
	}
	if len(casualties) > 0 && w.chance(80) {
		n.records = records
		return false
	}
	for _, id := range casualties {
		w.log("volume %s is beyond recovery", id)
		w.promises.forfeited[id] = true
	}
	n.powerOff()
	return true
}

func (w *world) loseCatalog() bool {
	b := oneOf(w, w.buckets...)
	if b == nil {
		return false
	}
	id := oneOf(w, b.volumes...)
	c := b.catalog(id)
	key, err := w.storedKey(string(id))
	if c == nil || c.Newest() == nil || err != nil {
		return false
	}
	must(b.objects.Delete(w.ctx, id.Catalogue()))
	w.log("the catalog of %s is lost", id)
	for number := range c.Numbers {
		if !slices.ContainsFunc(c.Snapshots, func(s pack.Snapshot) bool { return s.Number == number }) {
			w.promises.unlisted[snapshotRef{b, id, number}] = true
		}
	}
	w.admin.lost = append(w.admin.lost, catalogOnFile{b, id, strings.TrimPrefix(c.Volume, b.namespace+"/"), key})
	return true
}

// endFaults repairs everything that an administrator can. Skewed clocks stay.
func (w *world) endFaults() {
	w.log("THE FAULTS END")
	w.calm, w.calmSince, w.faults = true, time.Now(), faults{}
	if c := w.controller; c != nil {
		if c.writesLeft = 0; c.cache != nil {
			clear(c.cache.stalled)
		}
	}
	for _, n := range slices.Clone(w.nodes) {
		if n.evacuating, n.cordonedOnly = false, false; n.destroyed {
			w.replaceNode(n)
		} else {
			n.endDrain()
		}
	}
	for w.repairCatalog() {
	}
	for s := range each[*v1alpha1.SnapshotSchedule](w.api.objects) {
		w.remove(s)
	}
	w.startController()
}
