package simulation

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// bucketOf returns the reference with which a volume's processes reach its bucket.
func bucketOf(o *v1alpha1.VolumeObject) volume.BucketRef {
	if o.Status.Cold.Bound() {
		return volume.ColdBucket(o.Status.Cold)
	}
	return volume.BucketRef(o.Spec.Class)
}

func (n *node) inventory(o *v1alpha1.VolumeObject) *inventory.Client {
	return &inventory.Client{Bucket: n.w.nodeBucket(o.Namespace, bucketOf(o)), Tenant: o.Namespace,
		Key: func(_ context.Context, v inventory.Volume, _ [][]byte) ([]byte, error) {
			key, err := n.w.storedKey(string(v.ID))
			return key, cmp.Or(n.w.checkKeyService(), err)
		}}
}

// findSource looks up the snapshot in spec.from, and reads it.
func (n *node) findSource(o *v1alpha1.VolumeObject) (*snapshotRef, *storedSnapshot, error) {
	name, which, _ := strings.Cut(o.Spec.From, "@")
	source, number, err := n.inventory(o).Find(n.w.ctx, name, which)
	if err != nil {
		return nil, nil, err
	}
	b, err := n.w.resolve(o.Namespace, bucketOf(o))
	must(err)
	ref := &snapshotRef{b, source.Volume, number}
	s, err := ref.read()
	if err == nil && s.size > o.Spec.Size {
		err = errors.New("the snapshot is larger than the volume")
	}
	return ref, s, err
}

// restore takes the next step in creating a volume's first replica from a snapshot.
func (n *node) restore(r *record) error {
	w, o := n.w, r.object
	ref, s, err := n.findSource(o)
	if err != nil {
		return err
	}
	if o.Status.RestoredFrom == "" {
		n.modify(r, func(v *v1alpha1.Volume) { v.RestoredFrom = o.Spec.From })
	}
	class := w.class(o.Spec.Class)
	lazy := class != nil && class.Spec.Restore != v1alpha1.RestoreFull
	if lazy && !o.Status.Cold.Bound() {
		return nil // the sidecar waits for the binding
	}
	p := &replica{filled: true, version: s.version}
	if lazy {
		if err := n.adoptOrigin(o, p, ref, o.ID(), w.sometime()); err != nil {
			return err
		}
		w.count("outcome: a lazy restore begins")
	} else if n.hasCopied(r) {
		w.count("outcome: a full restore ends")
	} else {
		return nil
	}
	n.addReplica(r, p, sealKeys(r.key, o.Namespace).ID())
	return nil
}

// adoptOrigin makes a replica read a snapshot until downloadAt, if it can pin the snapshot.
func (n *node) adoptOrigin(o *v1alpha1.VolumeObject, p *replica, origin *snapshotRef, pin string, downloadAt time.Time) error {
	p.origin, p.pin, p.downloadAt = origin, pin, downloadAt
	p.leaveAt = downloadAt.Add(oneOf(n.w, 0, 10*time.Minute))
	err := n.pinOrigin(o, p, true)
	if err != nil {
		p.origin = nil
	}
	return err
}

// fill rebuilds a learner from a voter, and reports whether the learner may vote. While the voter is
// downloading, the learner pins the same origin.
func (n *node) fill(o *v1alpha1.VolumeObject, p, from *replica) bool {
	if from.complete() {
		return true
	}
	if n.adoptOrigin(o, p, from.origin, pack.OriginPin(pack.Volume(o.ID()), p.id), from.downloadAt) != nil {
		return false
	}
	n.w.count("outcome: a learner pins an origin")
	return true
}

func (n *node) pinOrigin(o *v1alpha1.VolumeObject, p *replica, pinned bool) error {
	source, err := n.inventory(o).OpenListed(n.w.ctx, p.origin.volume)
	if err != nil {
		return err
	}
	if pinned {
		return source.PinForever(n.w.ctx, p.origin.number, p.pin, o.Name)
	}
	return source.Unpin(n.w.ctx, p.origin.number, p.pin)
}

// followBucket downloads a replica's origin, evicts or recalls its data, and restores its pins. A
// step that fails is repeated in the next turn.
func (n *node) followBucket(r *record, p *replica) {
	w, o := n.w, r.object
	repin := !p.repinAt.IsZero() && w.isDue(p.repinAt)
	switch {
	case p.origin != nil && !p.downloaded && w.isDue(p.downloadAt) && n.canRead(o, p.origin):
		p.downloaded, w.changed = true, true
		w.log("%s has downloaded %s", n.name, o.Name)
	case p.origin != nil && p.downloaded && w.isDue(p.leaveAt):
		if n.pinOrigin(o, p, false) == nil {
			p.origin = nil
		}
	case p.cold != nil && o.Status.EvictAbove == 0:
		if n.canRead(o, p.cold) && n.movePin(r, p, 0) == nil {
			p.cold, p.evicted = nil, 0
		}
	case repin:
		if (p.origin == nil || n.pinOrigin(o, p, true) == nil) && (p.cold == nil || n.movePin(r, p, p.cold.number) == nil) {
			p.repinAt = time.Time{}
		}
	case o.Status.EvictAbove > 0 && o.Status.Cold.Bound() && p.complete() && p.evicted != p.version && !w.calm && w.chance(25):
		n.evict(r, p)
	}
}

func (n *node) canRead(o *v1alpha1.VolumeObject, ref *snapshotRef) bool {
	moved, err := n.w.follow(bucketOf(o).Class(), *ref)
	if err == nil {
		_, err = moved.read()
	}
	return err == nil && !time.Now().Before(n.w.faults.bucketDown)
}

// evict pins the newest snapshot, and drops the data that it contains. It takes one first if that
// is old.
func (n *node) evict(r *record, p *replica) {
	w, o := n.w, r.object
	b, err := w.resolve(o.Namespace, bucketOf(o))
	if err != nil {
		return
	}
	newest := func() (*snapshotRef, version) {
		if c := b.catalog(pack.Volume(o.ID())); c != nil && c.Newest() != nil {
			ref := &snapshotRef{b, pack.Volume(o.ID()), c.Newest().Number}
			if s, err := ref.readWith(r.key); err == nil && w.promises.includes(p.version, s.version) {
				return ref, s.version
			}
		}
		return nil, 0
	}
	ref, has := newest()
	if _, behind := n.freezable(o); has <= p.evicted && behind == nil {
		listed := inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
		if n.inventory(o).Register(w.ctx, listed, w.class(o.Status.Cold.Class).Spec.Bucket.RecoveryKey) != nil ||
			n.upload(r, &frozenState{state: p.state, bucket: bucketOf(o), size: o.Spec.Size, time: n.now()}) != nil {
			return
		}
		ref, has = newest()
	}
	if has > p.evicted && n.movePin(r, p, ref.number) == nil {
		p.cold, p.evicted = ref, has
		w.count("outcome: a replica evicts data")
	}
}

// movePin moves a replica's pin to a snapshot of its own volume, or removes the pin if to is 0.
func (n *node) movePin(r *record, p *replica, to pack.Number) error {
	o, own := r.object, n.catalog(r, bucketOf(r.object))
	c, err := own.Catalogue(n.w.ctx)
	if err != nil {
		return err
	}
	err = own.MovePin(n.w.ctx, catalogue.Move{Replica: p.id, From: c.PinnedBy(p.id), To: to})
	// The write may have taken effect although a later request has failed.
	if b, unresolved := n.w.resolve(o.Namespace, bucketOf(o)); err != nil && unresolved == nil &&
		b.catalog(own.Volume).PinnedBy(p.id) == to {
		return nil
	}
	return err
}
