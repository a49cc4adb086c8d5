package ledger

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/volume"
)

// Listed reconciles the ledger with a full list of the objects that have the node's label.
func (l *Ledger) Listed(ctx context.Context, all []v1alpha1.VolumeObject) error {
	listed := map[key]bool{}
	var errs []error
	for i := range all {
		listed[keyOf(&all[i])] = listed[keyOf(&all[i])] || l.trusts(&all[i])
		errs = append(errs, l.Observe(ctx, &all[i]))
	}
	for _, r := range l.All() {
		if !listed[keyOf(r.Object)] && !r.Retired {
			errs = append(errs, l.Refresh(ctx, r.Object.Namespace, r.Object.Name))
		}
	}
	return errors.Join(errs...)
}

// Observe records a possibly stale version of an object. If it contradicts the record, Observe
// rereads the object from the API server.
func (l *Ledger) Observe(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if !l.trusts(o) {
		return nil
	}
	if r, known := l.Find(o.Namespace, o.Name); !known || r.Object.UID == o.UID && !r.Gone {
		if newer, err := l.accept(o); newer == nil {
			return err
		}
	}
	return l.Refresh(ctx, o.Namespace, o.Name)
}

// accept records an object, unless the record has a newer version, which accept returns instead.
func (l *Ledger) accept(o *v1alpha1.VolumeObject) (newer *v1alpha1.VolumeObject, _ error) {
	concerned := slices.Contains(volume.Watchers(o), l.cfg.Node)
	err := l.UpdateRecord(o, func(r *Record) error {
		switch {
		case r.Object != nil && volume.Behind(o, r.Object):
			newer = r.Object
		case !concerned && r.Unlisted:
			*r = Record{Object: r.Object, Disk: r.Disk, Unlisted: true, Retired: true}
		case !concerned:
			*r = Record{}
		case r.Object == nil || r.Gone || r.Retired || r.Object.ResourceVersion != o.ResourceVersion || volume.Behind(r.Object, o):
			if r.Unlisted && r.Retired {
				r.Disk, r.Unlisted = "", false // its deletion may have begun
			}
			*r = Record{Object: o.DeepCopy(), Disk: r.Disk, Grant: r.Grant, Escrow: r.Escrow,
				Unlisted: r.Unlisted && !Names(o, l.cfg.Node, r.Disk)}
			r.Object.ManagedFields = nil
		}
		return nil
	})
	return newer, err
}

// Names reports whether an object refers to a disk directory on a node.
func Names(o *v1alpha1.VolumeObject, node, disk string) bool {
	st := &o.Status
	return st.AssignedNode == node && st.AssignedDisk == disk ||
		slices.ContainsFunc(st.Members, func(m v1alpha1.Member) bool { return m.Node == node && m.Disk == disk }) ||
		slices.ContainsFunc(st.Garbage, func(g v1alpha1.Garbage) bool { return g.Node == node && g.Disk == disk })
}

// Refresh reads an object from the API server, and repairs it if it is older than the version that
// this node has seen.
func (l *Ledger) Refresh(ctx context.Context, namespace, name string) error {
	for {
		before, known := l.Find(namespace, name)
		o, err := l.cfg.API.Volume(ctx, namespace, name)
		missing := errors.Is(err, kube.ErrNotFound) || err == nil && !l.trusts(o)
		if err != nil && !missing {
			return err
		}
		if known && (missing || o.ID() != before.Object.ID()) {
			if err := l.vanished(before.Object, !missing); err != nil {
				return err
			}
		}
		if missing {
			return nil
		}
		newer, err := l.accept(o)
		if newer == nil {
			l.setUnrepaired(o, false)
			return err
		}
		if known && !volume.Behind(o, before.Object) {
			return nil // the record was updated concurrently, so the read was merely stale
		}
		volume.Restore(o, newer, time.Now())
		if _, err = l.cfg.API.UpdateVolume(ctx, o); err == nil {
			l.cfg.Logger.Warn("repaired a Volume that had been rolled back, probably by an etcd restore",
				"namespace", namespace, "volume", name, "epoch", o.Status.Epoch)
		} else if !errors.Is(err, kube.ErrConflict) {
			if errors.Is(err, kube.ErrForbidden) {
				l.setUnrepaired(o, true)
			}
			return err
		}
	}
}

// Unrepaired returns the records whose objects the node may repair only after it has proven its grant.
func (l *Ledger) Unrepaired() (all []Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range l.unrepaired {
		if r, known := l.records[k]; known && !r.Gone {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b Record) int { return cmp.Compare(a.Object.ID(), b.Object.ID()) })
	return all
}

func (l *Ledger) setUnrepaired(o *v1alpha1.VolumeObject, unrepaired bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if delete(l.unrepaired, keyOf(o)); unrepaired {
		l.unrepaired[keyOf(o)] = true
	}
}

// trusts reports whether the node may act on an object. Any node can propose any object.
func (l *Ledger) trusts(o *v1alpha1.VolumeObject) bool {
	return !volume.Proposed(o) || o.Status.ProposedBy == l.cfg.Node && !volume.IsRevived(o)
}

// vanished records that an object no longer exists. The record of a volume that the controller does
// not manage is dropped, because no tombstone will follow.
func (l *Ledger) vanished(o *v1alpha1.VolumeObject, displaced bool) error {
	return l.UpdateRecord(o, func(r *Record) error {
		switch {
		case r.Object == nil || r.Object.UID != o.UID: // the object has already been recreated
		case !volume.Proposed(r.Object) && (volume.Protected(o) || new(o.Volume()).UsesReplicaGroup()):
			r.Gone, r.Retired = true, r.Retired || displaced
		default:
			*r = Record{}
		}
		return nil
	})
}

// Modify changes an object by compare-and-swap. After a conflict, it refreshes the record and
// retries.
func (l *Ledger) Modify(ctx context.Context, namespace, name string, change func(*v1alpha1.VolumeObject) error) error {
	const tries = 10
	for try := 1; ; try++ {
		r, err := l.Read(ctx, namespace, name)
		if err != nil {
			return err
		}
		o := r.Object.DeepCopy()
		if err := change(o); err != nil {
			return err
		}
		if o, err = l.cfg.API.UpdateVolume(ctx, o); err == nil {
			_, err = l.accept(o)
		}
		if !errors.Is(err, kube.ErrConflict) || try == tries {
			return err
		}
		if err := l.Refresh(ctx, namespace, name); err != nil {
			return err
		}
	}
}
