package simulation

import (
	"slices"
	"strings"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// A pin is stranded if only an administrator can remove it: a restore of etcd has lost its holder or the
// key of its catalog, an event has reported that it stays, or another site has its volume. An object is
// stranded if its deletion needs a lost key, another site, or the removal of a stranded pin.

func (w *world) isStrandedPin(ref snapshotRef, pin pack.Pin) bool {
	r := &w.rollback
	if r.keys[string(ref.volume)] || ref.isElsewhere() || pin.ID == pack.SitePin { // another site may start from it
		return true
	} else if name, ok := strings.CutPrefix(pin.ID, "content/"); ok {
		return r.contents[name] || w.promises.staysPinned[name]
	} else if name, ok := strings.CutPrefix(pin.ID, catalogue.GroupPin); ok {
		return r.snapshots[name] || w.isStrandedGroup(name)
	} else if pin.Replica != "" {
		return r.hasLost(string(ref.volume))
	}
	holder, _, _ := strings.Cut(strings.TrimPrefix(pin.ID, "source/"), "/")
	lost := r.sources[holder]
	return r.hasLost(holder) || lost.ID == string(ref.volume) && lost.Number == uint64(ref.number)
}

func (w *world) isStrandedGroup(name string) bool {
	if w.rollback.keys[name] { // a copy, whose name is also the ID of its volume
		return true
	} else if id, ok := strings.CutPrefix(name, inventory.ClonePrefix); ok && w.rollback.keys[inventory.CopyPrefix+id] {
		return true // the snapshot of a clone is deleted after its copy in another namespace or bucket
	}
	for _, b := range w.buckets {
		stranded := func(m inventory.Member) bool { return w.isStrandedSnapshot(snapshotRef{b, m.ID, m.Number}) }
		if g := b.inventory().Group(name); g != nil && slices.ContainsFunc(g.Members, stranded) {
			return true
		}
	}
	return false
}

func (w *world) isStrandedSnapshot(ref snapshotRef) bool {
	blocks := func(p pack.Pin) bool {
		if name, ok := strings.CutPrefix(p.ID, catalogue.GroupPin); ok {
			return w.rollback.snapshots[name]
		}
		return w.isStrandedPin(ref, p)
	}
	blocked := func(s pack.Snapshot) bool { return s.Number == ref.number && slices.ContainsFunc(s.Pins, blocks) }
	c := ref.in.catalog(ref.volume)
	return w.rollback.keys[string(ref.volume)] || ref.isElsewhere() || c != nil && slices.ContainsFunc(c.Snapshots, blocked)
}

func (w *world) isStranded(object client.Object) bool {
	switch o := object.(type) {
	case *v1alpha1.Snapshot:
		return w.isStrandedGroup(o.Name)
	case *groupv1.VolumeGroupSnapshotContent:
		return w.isStrandedGroup(o.GetName())
	case *snapv1.VolumeSnapshotContent:
		return w.isStrandedGroup(o.Name) || w.isStrandedGroup(handleOf(o).Name)
	case *snapv1.VolumeSnapshot:
		return w.contentOf(o) != nil && w.isStranded(w.contentOf(o))
	case *corev1.ConfigMap:
		t, _ := w.tombstoneIn(o)
		id, source := t.Volume.ID(), t.Volume.Status.Source
		return t.Purge && (w.rollback.hasLost(id) || source.Kind != "" && (w.rollback.keys[source.ID] ||
			w.isStrandedGroup(inventory.ClonePrefix+id) || w.isStrandedGroup(inventory.CopyPrefix+id)))
	}
	return false
}
