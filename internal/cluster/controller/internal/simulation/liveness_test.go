package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	statereader "github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// eventually runs the cluster until all properties hold. Each turn begins with a call of push.
func (w *world) eventually(timeout time.Duration, push func(), properties ...property) {
	deadline, pause := time.Now().Add(timeout), time.Second
	for w.violation == nil {
		push()
		w.turn()
		w.sleep(pause)
		if pause = min(4*pause, 4*time.Minute); w.changed {
			pause = 2 * time.Second
		}
		w.checkSafety()
		i := slices.IndexFunc(properties, func(p property) bool { return p.check(w) != nil })
		if i < 0 {
			return
		} else if time.Now().After(deadline) {
			w.violate(properties[i].name, properties[i].check(w))
		}
	}
}

func (w *world) awaitPods() {
	w.eventually(20*time.Minute, func() {},
		property{"every pod starts, or doctor names the cause", (*world).checkPods},
		property{"a pod that has lost its device is replaced", (*world).checkDevices},
		property{"a finished restore leaves no pin", (*world).checkRestorePins})
	for range w.waitingPods() {
		w.count("outcome: doctor explains a pod")
	}
}

// waitingPods returns the pods that do not run, although their claims exist.
func (w *world) waitingPods() []*corev1.Pod {
	return where(w.api.objects, func(pod *corev1.Pod) bool {
		claim := w.claim(pod.Namespace, claimOf(&pod.Spec))
		return pod.Namespace != system && pod.Status.Phase != corev1.PodRunning && (claimOf(&pod.Spec) == "" ||
			claim != nil && !deleting(claim))
	})
}

// checkPods accepts only a finding that requires an action, and only after minutes without faults,
// so that a cause that has passed cannot excuse a pod.
func (w *world) checkPods() error {
	pods := w.waitingPods()
	if len(pods) == 0 {
		return nil
	} else if time.Since(w.calmSince) < 11*time.Minute {
		return errors.New("pods may still start")
	}
	findings := w.diagnose()
	for _, pod := range pods {
		i := slices.IndexFunc(findings, func(f finding.Finding) bool { return f.About == "pod "+pod.Namespace+"/"+pod.Name })
		if i < 0 {
			return fmt.Errorf("doctor does not mention pod %s", pod.Name)
		} else if f := findings[i]; f.Level != finding.Stops || f.Fix == "" {
			return fmt.Errorf("doctor has no cause or no fix for pod %s: %s", pod.Name, f.Text)
		}
		w.log("doctor: %s: %s", findings[i].About, findings[i].Text)
	}
	return nil
}

// diagnose runs the part of kubectl remora doctor that explains waits.
func (w *world) diagnose() []finding.Finding {
	objects := w.api.objects
	s, err := statereader.Read(w.ctx, reader{objects, true}, system)
	must(err)
	for name, n := range s.Nodes {
		if machine := w.node(name); machine != nil && machine.up {
			n.Report = machine.report()
			s.Nodes[name] = n
		}
	}
	o := &waiting.Objects{Unready: where(objects, waiting.MayWait), Warnings: w.api.warnings, Keys: map[string]bool{},
		State: &claims.State{State: s, OwnNamespace: system, VolumeClasses: spec.BuiltIn(),
			Namespaces:     map[string]*corev1.Namespace{},
			Claims:         slices.Collect(each[*corev1.PersistentVolumeClaim](objects)),
			PVs:            slices.Collect(each[*corev1.PersistentVolume](objects)),
			StorageClasses: slices.Collect(each[*storagev1.StorageClass](objects))}}
	s.Classes = map[string]v1alpha1.VolumeClassSpec{}
	for class := range each[*v1alpha1.VolumeClass](objects) {
		policy := class.Spec
		policy.Bucket = class.Status.Bucket.InUse(policy.Bucket)
		s.Classes[class.Name] = policy
		o.VolumeClasses[class.Name], _ = spec.NewClass(class.Name, class.Spec) // the webhook has validated it
	}
	for namespace := range each[*corev1.Namespace](objects) {
		o.Namespaces[namespace.Name] = namespace
	}
	for secret := range each[*corev1.Secret](objects) {
		o.Keys[secret.Name] = true
	}
	for m := range w.eachTombstone(objects) {
		s.Tombstones = append(s.Tombstones, m)
	}
	o.Link()
	return waiting.Diagnose(o)
}

// eachPin calls visit for the pins that never expire.
func (w *world) eachPin(visit func(snapshotRef, pack.Pin) error) error {
	for _, b := range w.buckets {
		for _, id := range b.volumes {
			if c := b.catalog(id); c != nil && !w.promises.abandoned[b.url] {
				for _, s := range c.Snapshots {
					for _, p := range s.Pins {
						if !p.Until.Equal(pack.Forever) {
							continue
						} else if err := visit(snapshotRef{b, id, s.Number}, p); err != nil {
							return err
						}
					}
				}
			}
		}
	}
	return nil
}

// checkRestorePins checks that a healthy volume pins its source only while one of its replicas
// reads it.
func (w *world) checkRestorePins() error {
	return w.eachPin(func(ref snapshotRef, pin pack.Pin) error {
		for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
			reads := func(m v1alpha1.Member) bool { r := w.running(o, m); return r == nil || r.origin != nil || !r.filled }
			ofVolume := pack.IsOriginPin(strings.TrimPrefix(pin.ID, "source/"), pack.Volume(o.ID()))
			if ofVolume && o.Status.Phase == v1alpha1.VolumeReady &&
				w.hasQuorum(o) && !slices.ContainsFunc(o.Status.Members, reads) && !w.isStrandedPin(ref, pin) {
				return fmt.Errorf("%v still has the pin %s of Volume %s", ref, pin.ID, o.Name)
			}
		}
		return nil
	})
}

// leftovers lists what must be gone after the users have deleted everything.
func leftovers() []property {
	return []property{
		{"no object remains", (*world).checkNoObjects},
		{"no replica remains", (*world).checkNoReplicas},
		{"no key remains", (*world).checkNoKeys},
		{"no pin remains", (*world).checkNoPins},
	}
}

func (w *world) awaitEmptyCluster() {
	w.log("EVERYTHING IS DELETED")
	w.eventually(catalogue.Lease+30*time.Minute, w.deleteEverything, leftovers()...)
}

// restoreClasses gives each class that has lost its bucket one again, so that Snapshots can be
// deleted.
func (w *world) restoreClasses() {
	for _, class := range w.admin.classes {
		if old := w.class(class.Name); old == nil || old.Spec.Bucket.URL == "" && w.promises.keepsKeys[class.Name] {
			next := copyOf(class)
			if w.setBucket(next, firstBucket); old != nil {
				next.ObjectMeta, next.Status = old.ObjectMeta, old.Status
			}
			w.applyClass(old, next)
		}
	}
}

// forceDeletions does what the error of a pending deletion advises, if a volume was purged while its
// class did not name the bucket, and so has left its pins there. No volume may exist any more.
func (w *world) forceDeletions() {
	for _, b := range w.buckets {
		for _, id := range b.volumes {
			c := b.catalog(id)
			key, err := w.storedKey(string(id))
			if !w.promises.abandoned[b.url] || c == nil || err != nil {
				continue
			}
			source := &catalogue.Client{Bucket: b.direct, Volume: id, Keys: sealKeys(key, b.namespace)}
			for _, s := range c.Snapshots {
				ofVolume := func(p pack.Pin) bool {
					return !strings.HasPrefix(p.ID, catalogue.GroupPin) && !strings.HasPrefix(p.ID, "content/")
				}
				// A bucket that was left behind can have further groups of this snapshot, whose deletion nobody has requested.
				ofListedGroup := func(p pack.Pin) bool {
					g := b.inventory().Group(strings.TrimPrefix(p.ID, catalogue.GroupPin))
					return g != nil && !g.Deleting
				}
				if g := b.inventory().Group(s.Name); g != nil && g.Deleting && slices.ContainsFunc(s.Pins, ofVolume) &&
					!slices.ContainsFunc(s.Pins, ofListedGroup) {
					must(source.ForceDelete(w.ctx, s.Number))
					w.count("outcome: a deletion is forced in an abandoned bucket")
				}
			}
		}
	}
}

func removeAll[T client.Object](w *world, match func(T) bool) {
	for o := range each[T](w.api.objects) {
		if match == nil || match(o) {
			w.remove(o)
		}
	}
}

// deleteEverything deletes the objects that users have created, and then those that were retained.
func (w *world) deleteEverything() {
	for pv := range each[*corev1.PersistentVolume](w.api.objects) {
		w.promises.noteRetention(pv)
	}
	removeAll[*appsv1.StatefulSet](w, nil)
	removeAll[*corev1.PersistentVolumeClaim](w, nil)
	removeAll[*snapv1.VolumeSnapshot](w, nil)
	removeAll(w, w.isUnbound)
	for c := range each[*groupv1.VolumeGroupSnapshotContent](w.api.objects) {
		w.releaseGroupContent(c)
	}
	removeAll(w, func(pv *corev1.PersistentVolume) bool {
		return pv.Status.Phase == corev1.VolumeReleased && retains(pv)
	})
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if w.leftToUsers(o) {
			w.promises.discarded[o.ID()] = true
			w.remove(o)
		}
	}
	for m, t := range w.eachTombstone(w.api.objects) {
		if time.Until(t.Until) > 2*time.Hour { // skip the day for which a volume without a class is kept
			t.Until = time.Now()
			edit(w, m, func(m *corev1.ConfigMap) { m.Data = t.ConfigMap("").Data })
		}
	}
	if exists[*v1alpha1.VolumeObject](w) != nil {
		return
	}
	if w.checkNoTombstones() == nil {
		w.restoreClasses()
		w.forceDeletions()
	}
	if exists[*snapv1.VolumeSnapshotContent](w) != nil {
		return
	}
	w.grantInheritance()
	// No pod has to run any more, so the holds of repairs can end.
	for _, c := range w.admin.held {
		for _, t := range w.eachTombstone(w.api.objects) {
			w.promises.forfeited[t.Volume.ID()] = true
		}
		w.repair(c, 0)
	}
	w.admin.held = nil
	for s := range each[*v1alpha1.Snapshot](w.api.objects) {
		// The controller deletes the temporary snapshots of a clone, unless its class has changed or etcd
		// has lost it, or an event says that they stay.
		clone := strings.TrimPrefix(strings.TrimPrefix(s.Name, inventory.ClonePrefix), inventory.CopyPrefix)
		reported := func(e *corev1.Event) bool {
			return e.Reason == "DeletionRefused" && strings.Contains(e.Message, s.Name+" stays")
		}
		if clone == s.Name || len(w.promises.abandoned) > 0 || w.rollback.hasLost(clone) || slices.ContainsFunc(w.api.warnings, reported) {
			w.requestDeletion(s)
		}
	}
}

// leftToUsers reports whether a Volume stays until a user deletes it. The controller must delete
// all others itself.
func (w *world) leftToUsers(o *v1alpha1.VolumeObject) bool {
	if o.Spec.Claim == "" {
		return true
	}
	return len(w.pvsOf(o)) == 0 && w.claim(o.Namespace, o.Spec.Claim) == nil &&
		(w.promises.retained[cmp.Or(o.Status.ImportedFrom, pvc.HandleOf(o).String())] || volume.IsRevived(o) ||
			w.rollback.unbound[o.ID()])
}

// exists returns an error if there is an object of a kind that is not stranded.
func exists[T client.Object](w *world) error {
	for o := range each[T](w.api.objects) {
		if !w.isStranded(o) {
			return fmt.Errorf("%s: %s finalizers=%v", nameOf(o), w.describe(o), o.GetFinalizers())
		}
	}
	return nil
}

func (w *world) checkNoTombstones() error {
	for m := range w.eachTombstone(w.api.objects) {
		if !w.isStranded(m) {
			return fmt.Errorf("%s: %s", nameOf(m), w.describe(m))
		}
	}
	return nil
}

func (w *world) checkNoObjects() error {
	errs := []error{exists[*corev1.PersistentVolumeClaim](w), exists[*corev1.PersistentVolume](w),
		exists[*v1alpha1.VolumeObject](w), w.checkNoTombstones(), exists[*snapv1.VolumeSnapshot](w),
		exists[*snapv1.VolumeSnapshotContent](w), exists[*v1alpha1.Snapshot](w),
		exists[*groupv1.VolumeGroupSnapshotContent](w)}
	for pod := range each[*corev1.Pod](w.api.objects) {
		if pod.Name != controllerPod {
			errs = append(errs, errors.New(nameOf(pod)))
		}
	}
	return errors.Join(errs...)
}

func (w *world) checkNoReplicas() error {
	for _, n := range w.nodes {
		for _, r := range n.records {
			if len(r.replicas) > 0 && !w.rollback.hasLost(r.object.ID()) {
				return fmt.Errorf("%s has a replica of %s", n.name, r.object.Name)
			}
		}
	}
	return nil
}

// checkNoKeys allows the keys that docs/operate/operations.md says are kept: those that may encrypt
// snapshots.
func (w *world) checkNoKeys() error {
	p := &w.promises
	for s := range each[*corev1.Secret](w.api.objects) {
		id := strings.TrimPrefix(s.Name, volume.KeySecret(""))
		mayHaveSnapshots := slices.ContainsFunc(p.classesOf[id], func(class string) bool { return p.keepsKeys[class] })
		if !mayHaveSnapshots && !strings.HasPrefix(id, inventory.CopyPrefix) && !w.rollback.hasLost(id) {
			return errors.New(nameOf(s))
		}
	}
	return nil
}

// checkNoPins allows the pin of a group that the next deletion in its namespace removes, and of one
// whose cleanup has been reported to need a repair of the catalog.
func (w *world) checkNoPins() error {
	return w.eachPin(func(ref snapshotRef, pin pack.Pin) error {
		name, ofGroup := strings.CutPrefix(pin.ID, catalogue.GroupPin)
		if slices.ContainsFunc(w.others.elsewhere, func(s storedElsewhere) bool { return s.group.Name == name }) {
			return nil // only the other cluster deletes it
		}
		reported := func(e *corev1.Event) bool {
			return e.InvolvedObject.Name == name && strings.HasPrefix(e.Message, "cleanup failed") &&
				strings.Contains(e.Message, "remora bucket repair")
		}
		if g := ref.in.inventory().Group(name); ofGroup && (g != nil && g.Deleting ||
			slices.ContainsFunc(w.api.warnings, reported)) || w.isStrandedPin(ref, pin) {
			return nil
		}
		return fmt.Errorf("%v has the pin %s", ref, pin.ID)
	})
}
