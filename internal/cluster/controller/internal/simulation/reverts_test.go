package simulation

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// A completed revert counts as a write on top of the volume's last version, because that is what its
// records are. The invariants check when it may begin, and what it reads.

// revertVolumes annotates the claim of a snapshot's first volume, as kubectl remora snapshot revert does.
// It usually deletes the pods too.
func (w *world) revertVolumes() bool {
	s := pick(w, func(s *v1alpha1.Snapshot) bool {
		return s.Status.Phase == v1alpha1.SnapshotStored && len(s.Status.Volumes) > 0 && !strings.HasPrefix(s.Name, inventory.ClonePrefix)
	})
	if s == nil {
		return false
	}
	claim := w.claim(s.Namespace, s.Status.Volumes[0].Name)
	o := w.volumeOfClaim(claim)
	if o == nil || o.Status.Revert.Active() && w.chance(80) { // a new request cancels the current one
		return false
	}
	var with []string
	for _, v := range s.Status.Volumes[1:] {
		with = append(with, v.Name)
	}
	edit(w, claim, func(c *corev1.PersistentVolumeClaim) {
		metav1.SetMetaDataAnnotation(&c.ObjectMeta, v1alpha1.AnnotationRevert, volume.RevertRequest{Target: s.Name, Number: o.Reverts() + 1}.String())
		metav1.SetMetaDataAnnotation(&c.ObjectMeta, v1alpha1.AnnotationRevertWith, strings.Join(with, ","))
	})
	return true
}

func (w *world) cancelRevert() bool {
	claim := pick(w, func(c *corev1.PersistentVolumeClaim) bool { return c.Annotations[v1alpha1.AnnotationRevert] != "" })
	if claim != nil {
		edit(w, claim, func(c *corev1.PersistentVolumeClaim) { delete(c.Annotations, v1alpha1.AnnotationRevert) })
	}
	return claim != nil
}

// restoreDuringRevert requests a revert, and then backs etcd up and restores it, each after a random
// number of turns. Independent actions would rarely meet within the few turns that a revert takes.
func (w *world) restoreDuringRevert() bool {
	if w.faults.backup != nil || w.pickNode(func(n *node) bool { return !n.up }) != nil || !w.revertVolumes() {
		return false
	}
	w.runTurns(oneOf(w, 0, w.rng.IntN(8)))
	w.log("etcd is backed up")
	w.backUpEtcd()
	w.runTurns(1 + w.rng.IntN(16))
	return w.restoreEtcd()
}

// runTurns runs up to n turns. It tends to stop while a volume is partly reverted.
func (w *world) runTurns(n int) {
	partial := func(o *v1alpha1.VolumeObject) bool { return w.groupOf(o).reverting != "" }
	for range n {
		w.turn()
		w.sleep(w.between(time.Second, 8*time.Second))
		if w.checkSafety(); pick(w, partial) != nil && w.chance(60) {
			return
		}
	}
}

// restartRevertedPods deletes the pods that a revert waits for.
func (w *world) restartRevertedPods() {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if o.Status.Revert.Phase != v1alpha1.RevertWaiting || !w.calm && w.chance(30) {
			continue
		}
		for _, user := range volume.Users(o) {
			if pod := find[*corev1.Pod](w.api.objects, o.Namespace, user.Pod); pod != nil && string(pod.UID) == user.UID {
				w.remove(pod)
			}
		}
	}
}

// runRevert takes the next step of a revert, if this node's keeper can. Writing takes two turns or more.
func (n *node) runRevert(r *record) {
	w, o := n.w, r.object
	task, last := volume.TaskOf(new(o.Volume()), "")
	if _, behind := n.freezable(o); !task.Reverts() || last.Done || behind != nil {
		return
	}
	g, report := w.groupOf(o), volume.Report{Done: true}
	b, err := w.resolve(o.Namespace, bucketOf(o))
	var target *storedSnapshot
	if err == nil && g.reverted != task.ID {
		target, err = snapshotRef{b, pack.Volume(o.ID()), pack.Number(task.Snapshot)}.readWith(r.key)
		report.Unusable = err != nil
	}
	switch {
	case err != nil:
		report.Done, report.Error = false, err.Error()
	case time.Now().Before(w.faults.bucketDown):
		return
	case task.Kind == volume.VerifyRevert || g.reverted == task.ID:
	case g.reverting != task.ID:
		w.violate("a revert begins only when it can be undone", w.checkRevertMayBegin(o))
		g.reverting = task.ID
		w.log("%s begins to revert %s to version %d", n.name, o.Name, target.version)
		return
	case w.calm || w.chance(50):
		n.finishRevert(r, task.ID)
	default:
		return
	}
	if report != last {
		n.modify(r, func(v *v1alpha1.Volume) { volume.SetReport(v, task, report) })
	}
}

func (n *node) finishRevert(r *record, id string) {
	w, g, p := n.w, n.w.groupOf(r.object), &n.w.promises
	n.modify(r, func(v *v1alpha1.Volume) { volume.AdvanceEpoch(v, volume.Grant) })
	o, next := r.object, version(len(p.writes))
	request := o.ID() + "/" + o.Status.Revert.Request + "/" + o.Status.Revert.Volumes[0].ID
	if p.reverted[request] {
		w.violate("one request reverts once", fmt.Errorf("Volume %s is reverted again for %s", o.Name, o.Status.Revert.Request))
	}
	p.writes = append(p.writes, write{parent: g.version, size: p.writes[g.version].size, volume: o.ID()})
	w.commitState(o, state{next, max(o.Status.Epoch, g.epoch) + 1})
	p.latest[o.ID()], p.reverted[request], g.reverting, g.reverted = next, true, "", id
	w.count("outcome: a volume is reverted")
	if o.Status.Standby.PromotedEpoch > 0 {
		w.count("outcome: a promoted volume is reverted")
	}
	if len(o.Status.Revert.Volumes) > 1 {
		w.count("outcome: a volume is reverted with others")
	}
}

// checkRevertMayBegin checks that the safety snapshot holds the current state, and that no pod uses the
// volume.
func (w *world) checkRevertMayBegin(o *v1alpha1.VolumeObject) error {
	g, s := w.groupOf(o), &o.Status.Revert
	if g.reverting != "" || g.safety == s.Safety { // it replaces another revert
		return nil
	}
	g.safety = s.Safety
	for pod := range each[*corev1.Pod](w.api.objects) {
		if n := w.node(pod.Spec.NodeName); n != nil && n.mounts[pod.UID] != nil && n.mounts[pod.UID].open && w.volumeOfPod(pod) == o {
			return fmt.Errorf("pod %s still uses Volume %s", pod.Name, o.Name)
		}
	}
	if b, safety := w.findGroup(o.Namespace, o.Spec.Class, s.Safety); safety != nil {
		for _, m := range safety.Members {
			if string(m.ID) == o.ID() {
				return w.checkSnapshot(snapshotRef{b, m.ID, m.Number}, g.version)
			}
		}
	}
	return fmt.Errorf("the safety snapshot %s does not have Volume %s", s.Safety, o.Name)
}

// checkReverts checks that a partly reverted volume can be completed, and that no volume admits pods
// while another of its revert is unfinished.
func (w *world) checkReverts() error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		s, g := &o.Status.Revert, w.groupOf(o)
		if w.isLost(o.ID()) || deleting(o) {
			continue
		} else if g.reverting != "" && s.Phase != v1alpha1.RevertWriting {
			return fmt.Errorf("Volume %s is partly reverted, but its phase is %q", o.Name, s.Phase)
		} else if s.Phase != v1alpha1.RevertWriting || g.reverted == s.ID {
			continue
		}
		target := snapshotRef{w.bucket(urlOf(w.api.objects, o.Spec.Class), o.Namespace), pack.Volume(o.ID()), pack.Number(o.RevertTask().Number)}
		if err := w.checkSnapshot(target, 0); err != nil {
			return fmt.Errorf("the target of Volume %s: %w", o.Name, err)
		}
		leader := w.volumeOf(pvc.Handle{Namespace: o.Namespace, Name: s.Volumes[0].Name, ID: s.Volumes[0].ID})
		if leader != nil && leader.Status.Revert.ID == s.ID && !leader.Status.Revert.Active() {
			return fmt.Errorf("Volume %s admits pods before Volume %s is reverted", leader.Name, o.Name)
		}
	}
	return nil
}
