package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

const groupContentProtection = "groupsnapshot.storage.kubernetes.io/volumegroupsnapshotcontent-bound-protection"

// takeGroupSnapshot does what Kubernetes' snapshot-controller does for a VolumeGroupSnapshot of two claims.
func (w *world) takeGroupSnapshot() bool {
	first := w.pickBackedClaim()
	if first == nil || len(where(w.api.objects, func(*groupv1.VolumeGroupSnapshotContent) bool { return true })) >= 2 {
		return false
	}
	second := pick(w, func(c *corev1.PersistentVolumeClaim) bool {
		return c != first && c.Namespace == first.Namespace && c.Status.Phase == corev1.ClaimBound
	})
	if second == nil {
		return false
	}
	w.serial++
	uid := fmt.Sprintf("%08x-0000-4000-8000-000000000000", w.serial)
	w.create(&groupv1.VolumeGroupSnapshotContent{
		Name: pvc.GroupContentPrefix + uid, Finalizers: []string{groupContentProtection},
		Spec: groupv1.VolumeGroupSnapshotContentSpec{Driver: pvc.Driver, DeletionPolicy: snapv1.VolumeSnapshotContentDelete,
			VolumeGroupSnapshotRef: corev1.ObjectReference{Namespace: first.Namespace, Name: uid, UID: types.UID(uid)},
			Source:                 groupv1.VolumeGroupSnapshotContentSource{VolumeHandles: []string{w.handleOfClaim(first).String(), w.handleOfClaim(second).String()}}}})
	return true
}

func (w *world) deleteGroupSnapshot() bool {
	c := pick[*groupv1.VolumeGroupSnapshotContent](w, nil)
	if c != nil {
		w.releaseGroupContent(c)
	}
	return c != nil
}

func (w *world) releaseGroupContent(c *groupv1.VolumeGroupSnapshotContent) {
	if !deleting(c) {
		w.promises.forfeited[c.Name] = true // also after a restore of etcd
		w.remove(edit(w, c, func(c *groupv1.VolumeGroupSnapshotContent) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, needs.AnnotationGroupBeingDeleted, "yes")
		}))
	}
}

// writeHold blocks the writes of a volume's owner.
type writeHold struct {
	id    string
	by    *mount // nil for a keeper
	until time.Time
}

// hold serves the requests that begin and end a hold.
func (n *node) hold(o *v1alpha1.VolumeObject, req snapshotapi.Request) snapshotapi.Reply {
	g := n.w.groupOf(o)
	if req.Op == snapshotapi.Release {
		g.hold = writeHold{}
		return snapshotapi.NewReply(http.StatusOK, snapshotapi.Result{})
	}
	owner := n.mounts[types.UID(o.Status.OwnerUID)]
	if o.KeeperOwned() && n.w.servingKeeper(o) == n {
		owner = nil
	} else if o.KeeperOwned() || owner == nil || !owner.open {
		return refusal(http.StatusServiceUnavailable, errors.New("this process does not own the volume"))
	}
	g.hold = writeHold{n.w.newName("hold"), owner, time.Now().Add(req.Limit)}
	return snapshotapi.NewReply(http.StatusOK, snapshotapi.Result{Hold: g.hold.id})
}

// isHeld reports whether a hold is in effect. It ends with the process that has granted it.
func (w *world) isHeld(o *v1alpha1.VolumeObject) bool {
	g, n := w.groupOf(o), w.node(o.Status.OwnerNode)
	if time.Now().Before(g.hold.until) && (n == nil || !n.up || g.hold.by != nil && g.hold.by != n.mounts[types.UID(o.Status.OwnerUID)]) {
		g.hold = writeHold{}
	}
	return time.Now().Before(g.hold.until)
}

// writeDuringGroup lets all applications write after each freeze of a member, which exposes a missing hold.
func (w *world) writeDuringGroup() {
	for _, pod := range where(w.api.objects, func(pod *corev1.Pod) bool { return pod.Namespace != system }) {
		w.tryWrite(pod)
	}
}

// checkGroupContents checks that no member of a ready group lacks a write that preceded one of another member.
// An application may have made the second depend on the first.
func (w *world) checkGroupContents() error {
	for c := range each[*groupv1.VolumeGroupSnapshotContent](w.api.objects) {
		if !needs.GroupContentReady(c) || w.promises.forfeited[c.Name] {
			continue
		}
		h, err := pvc.ParseSnapshotHandle(*c.Status.VolumeGroupSnapshotHandle)
		must(err)
		b, g := w.findGroup(h.Namespace, h.Class, c.Name)
		if g == nil || len(g.Members) != 2 {
			return fmt.Errorf("the group of content %s is not in the bucket", c.Name)
		}
		if w.rollback.keys[string(g.Members[0].ID)] || w.rollback.keys[string(g.Members[1].ID)] {
			continue
		}
		var versions [2]version
		for i, m := range g.Members {
			s, err := snapshotRef{b, m.ID, m.Number}.read()
			if err != nil {
				return fmt.Errorf("content %s: %w", c.Name, err)
			}
			versions[i] = s.version
		}
		w.counts["outcome: a ready group is checked"]++
		for i, m := range g.Members {
			for v := versions[i] + 1; v < versions[1-i]; v++ {
				if earlier := w.promises.writes[v]; earlier.volume == string(m.ID) && !earlier.unrelated {
					return fmt.Errorf("content %s has version %d, but not the earlier version %d of %s", c.Name, versions[1-i], v, m.Volume)
				}
			}
		}
	}
	return nil
}
