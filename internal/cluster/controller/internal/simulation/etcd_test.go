package simulation

import (
	"maps"
	"slices"
	"strings"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// backup is a backup of etcd, and what users could expect when it was taken.
type backup struct {
	objects    store
	expected   map[string]version
	writtenTo  map[string]string
	minVersion int // of the transit key
}

// rollback names the objects that restores of etcd have affected. A check may exempt only those.
type rollback struct {
	// beyondRepair holds the IDs of the volumes that were deleted or assigned to another bucket after
	// the backup.
	beyondRepair map[string]bool
	// volumes holds the IDs of the volumes that have lost their Volume, key or first replicas, until
	// they can be read again.
	volumes map[string]bool
	// keys holds the IDs of the volumes that have lost their key Secret, until it exists again.
	keys map[string]bool
	// unbound holds the IDs of the volumes that have lost their PersistentVolume, until they have one.
	unbound map[string]bool
	// sources holds the lost status.source of the volumes without replicas, by ID, until the controller
	// has chosen the same snapshot again.
	sources map[string]v1alpha1.SourceStatus
	// snapshots and contents hold the names of the Snapshots and contents that the backup lacks, or has
	// as unfinished Snapshots, until the Snapshot is stored or the content exists again.
	snapshots, contents map[string]bool
	// clients holds the pods that their shared Volume has lost, until their node's next turn.
	clients map[types.UID]bool
}

func newRollback() rollback {
	return rollback{beyondRepair: map[string]bool{}, volumes: map[string]bool{}, keys: map[string]bool{},
		unbound: map[string]bool{}, snapshots: map[string]bool{}, contents: map[string]bool{},
		clients: map[types.UID]bool{}, sources: map[string]v1alpha1.SourceStatus{}}
}

// hasLost reports whether a volume is beyond repair, or has yet to be repaired.
func (r *rollback) hasLost(id string) bool { return r.beyondRepair[id] || r.volumes[id] }

// isLost reports whether any fault has withdrawn the promises for a volume's data.
func (w *world) isLost(id string) bool { return w.promises.forfeited[id] || w.rollback.hasLost(id) }

func (w *world) backUpEtcd() bool {
	if w.faults.backup != nil && w.chance(70) {
		return false
	}
	w.faults.backup = &backup{maps.Clone(w.api.objects), maps.Clone(w.promises.expected),
		maps.Clone(w.promises.writtenTo), w.keyService.minVersion}
	return true
}

// restoreEtcd follows docs/operate/operations.md: all nodes run while they repair the Volumes. The
// administrator allows the versions of the transit key that the backup needs.
func (w *world) restoreEtcd() bool {
	b := w.faults.backup
	if b == nil || w.pickNode(func(n *node) bool { return !n.up }) != nil {
		return false
	}
	w.checkSafety()
	w.noteLostVolumes(b.objects)
	w.noteLostSnapshots(b.objects)
	for class := range each[*v1alpha1.VolumeClass](w.api.objects) {
		if url := urlOf(w.api.objects, class.Name); len(class.Status.Bucket.Former) > 0 && url != urlOf(b.objects, class.Name) {
			w.promises.abandoned[url] = true // the restore undoes the move
		}
	}
	w.restartController(w.between(time.Second, 20*time.Second))
	w.log("etcd goes back to its backup")
	w.api.objects, w.api.warnings, w.faults.backup = b.objects, nil, nil
	w.keyService.minVersion, w.admin.rewrapped = min(w.keyService.minVersion, b.minVersion), ""
	w.rollBackExpectations(b)
	for _, n := range w.nodes {
		n.syncRecords()
	}
	for _, pod := range where(w.api.objects, w.isUnlistedClient) {
		w.rollback.clients[pod.UID] = true
	}
	for _, g := range w.groups { // the order has no effect
		if g.changedAt = time.Now(); g.reverting != "" {
			w.count("effect: a restore of etcd meets a partly reverted volume")
		}
	}
	w.noteRepairs()
	return true
}

// noteLostVolumes records the volumes and keys that the restore of a backup is about to affect.
func (w *world) noteLostVolumes(backup store) {
	r, now := &w.rollback, w.api.objects
	for _, s := range []store{now, backup} {
		for o := range each[*v1alpha1.VolumeObject](s) {
			was := find[*v1alpha1.VolumeObject](backup, o.Namespace, o.Name)
			switch is := find[*v1alpha1.VolumeObject](now, o.Namespace, o.Name); {
			case is == nil, deleting(is), was != nil && was.UID != is.UID,
				urlOf(backup, o.Spec.Class) != urlOf(now, o.Spec.Class):
				r.beyondRepair[o.ID()] = true
			case was == nil, is.Status.Phase == v1alpha1.VolumePending && len(is.Status.Nodes) > 0:
				r.volumes[o.ID()] = true
			case is.Status.Source != was.Status.Source && is.Status.Source.Kind != "" && len(is.Status.Members) == 0:
				r.sources[o.ID()] = is.Status.Source
			}
			for _, pv := range w.pvsOf(o) {
				r.unbound[o.ID()] = r.unbound[o.ID()] || backup.current(pv) == nil
			}
		}
		for m, t := range w.eachTombstone(s) {
			if now.current(m) != backup.current(m) {
				r.beyondRepair[t.Volume.ID()] = true
			}
		}
	}
	for s := range each[*corev1.Secret](now) {
		if id := strings.TrimPrefix(s.Name, volume.KeySecret("")); keySecret(backup, id) == nil {
			r.keys[id], r.volumes[id] = true, true
		}
	}
}

// noteLostSnapshots records the objects that a backup lacks, and withdraws the promises for those that it
// has although their data has been deleted.
func (w *world) noteLostSnapshots(backup store) {
	p, now := &w.promises, w.api.objects
	for c := range each[*snapv1.VolumeSnapshotContent](backup) {
		if is := find[*snapv1.VolumeSnapshotContent](now, "", c.Name); is == nil || deleting(is) ||
			urlOf(backup, handleOf(is).Class) != urlOf(now, handleOf(is).Class) {
			p.forfeited[c.Name] = true
		}
	}
	addMissing[*v1alpha1.Snapshot](p.discarded, backup, now)
	for s := range each[*v1alpha1.Snapshot](now) {
		was := find[*v1alpha1.Snapshot](backup, s.Namespace, s.Name)
		if was == nil || was.Status.Phase != s.Status.Phase && was.Status.Phase != v1alpha1.SnapshotUploading {
			w.rollback.snapshots[s.Name] = true
		}
	}
	addMissing[*snapv1.VolumeSnapshotContent](w.rollback.contents, now, backup)
}

// addMissing adds the names of the objects that only the first store has.
func addMissing[T client.Object](names map[string]bool, has, lacks store) {
	for o := range each[T](has) {
		if lacks.current(o) == nil {
			names[o.GetName()] = true
		}
	}
}

// rollBackExpectations forgets the writes of each claim and workload that the restored objects do not
// link to the written volume. All other writes must survive.
func (w *world) rollBackExpectations(b *backup) {
	p, known := &w.promises, map[string]bool{}
	for o := range each[*v1alpha1.VolumeObject](b.objects) {
		known[o.ID()] = true
	}
	for name, id := range p.writtenTo { // the order has no effect
		if known[id] && !w.rollback.beyondRepair[id] {
			continue
		}
		if p.expected[name], p.writtenTo[name] = b.expected[name], b.writtenTo[name]; p.writtenTo[name] == "" {
			delete(p.writtenTo, name)
		}
	}
}

// noteRepairs ends the exemptions of the volumes that have been repaired.
func (w *world) noteRepairs() {
	r := &w.rollback
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		id := o.ID()
		if r.unbound[id] && len(w.pvsOf(o)) > 0 {
			delete(r.unbound, id)
		}
		if r.volumes[id] && o.Status.Phase != v1alpha1.VolumePending && !w.readsLostSource(o) && w.checkData(o) == nil {
			w.log("Volume %s has been repaired", o.Name)
			w.count("outcome: a volume that etcd had lost is checked again")
			delete(r.volumes, id)
		}
	}
}

// readsLostSource reports whether a replica still depends on a snapshot of a lost volume.
func (w *world) readsLostSource(o *v1alpha1.VolumeObject) bool {
	return slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool {
		p := w.onDisk(o.ID(), m)
		return p != nil && p.origin != nil && w.rollback.hasLost(string(p.origin.volume))
	})
}

// noteStored ends the exemption of an object that exists again.
func (r *rollback) noteStored(o client.Object) {
	switch o := o.(type) {
	case *v1alpha1.VolumeObject:
		if r.sources[o.ID()] == o.Status.Source {
			delete(r.sources, o.ID())
		}
	case *corev1.Secret:
		delete(r.keys, strings.TrimPrefix(o.GetName(), volume.KeySecret("")))
	case *v1alpha1.Snapshot:
		if o.Status.Phase == v1alpha1.SnapshotStored {
			delete(r.snapshots, o.Name)
		}
	case *snapv1.VolumeSnapshotContent:
		delete(r.contents, o.GetName())
	}
}
