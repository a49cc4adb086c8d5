package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// In every standbyEvery-th seed, all classes have standbys. Those seeds do not restore etcd, lose catalogs,
// or take the bucket from a class.
const standbyEvery = 5

func (w *world) pickInRole(roles ...v1alpha1.SiteRole) *v1alpha1.VolumeObject {
	return pick(w, func(o *v1alpha1.VolumeObject) bool {
		return o.Spec.Claim != "" && w.siteOf(o) != nil && slices.Contains(roles, o.Status.Standby.Role)
	})
}

// requestSite annotates a Volume as kubectl remora standby does, and returns the annotation.
func (w *world) requestSite(o *v1alpha1.VolumeObject, action volume.SiteAction) string {
	text := volume.SiteRequest{Action: action, Generation: o.Status.Generation}.String()
	edit(w, o, func(o *v1alpha1.VolumeObject) {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationStandby, text)
	})
	return text
}

// demote usually stops the claim's workloads first.
func (w *world) demote() bool {
	o := w.pickInRole(v1alpha1.SiteActive)
	if o == nil {
		return false
	}
	if claim := w.claim(o.Namespace, o.Spec.Claim); claim != nil && w.chance(80) {
		w.stopWorkloads(claim)
		w.runTurns(3)
	}
	if o = w.volumeOf(pvc.HandleOf(o)); o != nil {
		w.requestSite(o, volume.Demote)
	}
	return true
}

func (w *world) stopWorkloads(claim *corev1.PersistentVolumeClaim) {
	for _, set := range w.workloadsOf(claim) {
		edit(w, set, func(s *appsv1.StatefulSet) { s.Spec.Replicas = new(int32(0)) })
	}
}

func (w *world) promote() bool {
	o := w.pickInRole(v1alpha1.SiteStandby, v1alpha1.SiteDemoting, v1alpha1.SitePromoting)
	if o != nil {
		w.requestSite(o, oneOf(w, volume.Promote, volume.ForcePromote))
	}
	return o != nil
}

func (w *world) discard() bool {
	o := w.pickInRole(v1alpha1.SiteSuperseded)
	if o != nil {
		w.requestSite(o, volume.Discard)
	}
	return o != nil
}

// confirmSite stores the first snapshot of a volume that is in use, and names this site in its catalog.
func (n *node) confirmSite(r *record, p *replica) {
	w, o := n.w, r.object
	owns := w.servingKeeper(o) == n || !o.KeeperOwned() && n.mounts[types.UID(o.Status.OwnerUID)] != nil
	if _, behind := n.freezable(o); o.Status.Standby.Role != v1alpha1.SiteActive || w.siteOf(o) != nil || !owns || behind != nil ||
		p.epoch == 0 || w.groupOf(o).reverting != "" {
		return
	}
	listed := inventory.Volume{Name: cmp.Or(o.Spec.Claim, o.Name), ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
	if n.inventory(o).Register(w.ctx, listed, w.class(o.Spec.Class).Spec.Bucket.RecoveryKey) == nil &&
		n.upload(r, &frozenState{state: p.state, bucket: bucketOf(o), size: o.Spec.Size, time: n.now()}) == nil {
		_ = n.catalog(r, bucketOf(o)).Confirm(w.ctx, pack.SiteSettings{Size: o.Spec.Size, FS: o.Spec.FS}) // repeated in the next turn
	}
}

// runStandby takes the next step of a standby, if that is this keeper's task.
func (n *node) runStandby(r *record) {
	o := r.object
	task, _ := volume.TaskOf(new(o.Volume()), "")
	if volume.ActivityOf(o).Worker != n.name || o.Status.Phase != v1alpha1.VolumePending ||
		task.Kind != volume.FollowBucket && task.Kind != volume.PromoteCopy {
		return
	}
	err := n.loadKey(r, false)
	if err == nil && task.Kind == volume.PromoteCopy {
		if err = n.promoteCopy(r); err == nil {
			return
		}
	}
	report := volume.NewReport(n.name, err)
	if volume.SetReport(new(new(o.Volume()).Clone()), task, report) {
		n.modify(r, func(v *v1alpha1.Volume) { volume.SetReport(v, task, report) })
	}
}

// promoteCopy creates the first replica of a standby. Only a warm one has the content already.
func (n *node) promoteCopy(r *record) error {
	w, o := n.w, r.object
	start, err := site.Start(w.ctx, n.catalog(r, bucketOf(o)))
	if err != nil || !n.hasCopied(r) {
		return err
	}
	ref := &snapshotRef{w.bucket(firstBucket, o.Namespace), pack.Volume(o.ID()), start.Number}
	s, err := ref.read()
	if err != nil {
		return err
	}
	p := &replica{filled: true, state: state{s.version, s.epoch}}
	if !o.Status.Standby.Keeper.Warm {
		if err := n.adoptOrigin(o, p, ref, pack.OriginPin(ref.volume, o.Status.Group), w.sometime()); err != nil {
			return err
		}
	}
	h := w.historyOf(o.ID())
	w.violate("a promotion has the newest stored state", w.checkSnapshot(*ref, h.stored))
	w.promises.expected[o.Spec.Claim], w.promises.latest[o.ID()], h.stored, r.copiedAt = s.version, s.version, 0, time.Time{}
	w.count("outcome: a standby gets its first replica" + describeKind(o))
	n.addReplica(r, p, "")
	return nil
}

func describeKind(o *v1alpha1.VolumeObject) string {
	if o.Shared() {
		return " (shared)"
	}
	return ""
}

// noteDemotion is called for each version of a Volume. It checks one that gives up its replicas.
func (w *world) noteDemotion(o *v1alpha1.VolumeObject) {
	if o.Status.Standby.Demotions == 0 {
		return
	}
	h, g := w.historyOf(o.ID()), w.groupOf(o)
	was := find[*v1alpha1.VolumeObject](w.api.objects, o.Namespace, o.Name)
	if o.Status.Standby.Demotions <= h.demotions || was == nil {
		return
	}
	if h.demotions = o.Status.Standby.Demotions; was.Status.Standby.Role == v1alpha1.SiteSuperseded {
		w.count("outcome: a superseded volume is discarded")
		w.forgetDiscardedWrites(o, h.stored)
	} else if w.count("outcome: a volume is demoted"); !w.isLost(o.ID()) {
		err := w.checkSnapshot(w.startOf(o), g.version)
		if g.reverting != "" || was.Status.Revert.Active() {
			err = errors.New("the volume is being reverted")
		}
		w.violate("a demotion loses nothing", err)
		h.stored = max(h.stored, g.version)
	}
	if was.Status.EvictAbove > 0 {
		w.count("outcome: a volume that evicts becomes a standby")
	}
	*g = group{confIndex: g.confIndex, changedAt: time.Now()}
}

// forgetDiscardedWrites ends the promise of the writes that a discarded volume takes with it, for the
// claims and snapshots that have not got their data yet.
func (w *world) forgetDiscardedWrites(o *v1alpha1.VolumeObject, kept version) {
	p := &w.promises
	forget := func(name string) {
		for p.writes[p.expected[name]].volume == o.ID() && !p.includes(kept, p.expected[name]) {
			p.expected[name] = p.writes[p.expected[name]].parent
		}
	}
	for v := range p.writes {
		if p.writes[v].volume == o.ID() && !p.includes(kept, version(v)) {
			p.writes[v].unrelated = true
		}
	}
	forget(o.Spec.Claim)
	for c := range each[*corev1.PersistentVolumeClaim](w.api.objects) {
		if other := w.volumeOfClaim(c); other == nil || other.AwaitsSource() {
			forget(c.Name)
		}
	}
	for s := range each[*v1alpha1.Snapshot](w.api.objects) {
		if s.Status.Phase != v1alpha1.SnapshotStored {
			forget(s.Name)
		}
	}
	for other := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if other.AwaitsSource() { // its claim may be gone
			forget(other.Spec.Claim)
		}
	}
	for c := range each[*snapv1.VolumeSnapshotContent](w.api.objects) {
		if !contentReady(c) {
			forget(c.Spec.VolumeSnapshotRef.Name)
		}
	}
	for s := range each[*snapv1.VolumeSnapshot](w.api.objects) {
		if !contentReady(w.contentOf(s)) {
			forget(s.Name)
		}
	}
}

func (w *world) checkNotReleased(o *v1alpha1.VolumeObject) error {
	if s := w.siteOf(o); s != nil && s.ReleasedBy(o.Status.Group) {
		return fmt.Errorf("Volume %s acknowledges a write", o.Name)
	}
	return nil
}

// checkStandby checks that a promotion would find the data.
func (w *world) checkStandby(o *v1alpha1.VolumeObject) error {
	if o.Status.Standby.Role == v1alpha1.SiteImporting {
		return nil
	}
	return w.checkSnapshot(w.startOf(o), w.historyOf(o.ID()).stored)
}

// isAway reports whether a volume that has a bound claim is not, or will not stay, active here.
func (w *world) isAway(o *v1alpha1.VolumeObject) bool {
	s := w.siteOf(o)
	return !deleting(o) && (!w.isLost(o.ID()) || o.IsStandby()) && o.Spec.Claim != "" &&
		(volume.ActivityOf(o).Is(volume.Inactive) || s != nil && !s.Is(o.Status.Group, pack.SiteActive))
}

// bringVolumesBack makes every volume active here, by doing what its refusals advise.
func (w *world) bringVolumesBack() {
	if !w.standbys {
		return
	}
	next := time.Now()
	w.eventually(30*time.Minute, func() {
		if time.Now().Before(next) {
			return
		}
		next = time.Now().Add(20 * time.Second)
		for _, o := range where(w.api.objects, w.isAway) {
			w.bringBack(o)
		}
	}, property{"every volume can become active again", func(w *world) error {
		for _, o := range where(w.api.objects, w.isAway) {
			return fmt.Errorf("Volume %s: %s; %s", o.Name, w.describe(o), o.Status.Standby.Refusal)
		}
		return nil
	}})
	w.calmSince = time.Now()
}

func (w *world) bringBack(o *v1alpha1.VolumeObject) {
	switch o.Status.Standby.Role {
	case v1alpha1.SiteSuperseded:
		for clone := range each[*v1alpha1.VolumeObject](w.api.objects) {
			if volume.ActivityOf(o, clone).Is(volume.BeingCloned) && time.Since(w.calmSince) > 5*time.Minute {
				if claim := w.claim(clone.Namespace, clone.Spec.Claim); claim != nil {
					w.removeClaim(claim)
				} else { // it was undeleted
					w.promises.discarded[clone.ID()] = true
					w.remove(clone)
				}
			}
		}
		w.requestSite(o, volume.Discard)
	case v1alpha1.SiteStandby:
		if h := w.activeElsewhere(o); h != nil {
			w.release(h)
		}
		w.requestSite(o, oneOf(w, volume.Promote, volume.ForcePromote))
	}
}
