package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// property is an invariant, or a condition that must hold eventually.
type property struct {
	name  string
	check func(*world) error
}

// invariants lists what must hold at all times. Three more are checked when they apply: checkMount,
// checkDrain and checkUnused.
func invariants() []property {
	return []property{
		{"a volume that is in use or retained is not deleted", (*world).checkVolumesExist},
		{"every Volume can be read", (*world).checkVolumes},
		{"every recoverable tombstone can be read", (*world).checkTombstones},
		{"every ready VolumeSnapshot can be read", (*world).checkContents},
		{"every stored Snapshot can be read", (*world).checkSnapshots},
		{"a requested restore keeps its source", (*world).checkRequestedRestores},
		{"the snapshots of others are left alone", (*world).checkOthers},
		{"every listed snapshot can be read", (*world).checkInventories},
		{"a later snapshot never holds an earlier state", (*world).checkOrder},
		{"a pod that runs stays a client", (*world).checkClients},
		{"a revert that has begun can be completed", (*world).checkReverts},
		{"the members of a group have one point in time", (*world).checkGroupContents},
		{"no volume is imported without a grant", (*world).checkImports},
	}
}

func (w *world) checkSafety() {
	w.noteRepairs()
	for _, p := range invariants() {
		w.violate(p.name, p.check(w))
	}
}

// checkMount is called with the version that a starting pod finds.
func (w *world) checkMount(pod *corev1.Pod, o *v1alpha1.VolumeObject, found version) {
	p := &w.promises
	w.count("outcome: a pod mounts its volume")
	w.log("%s mounts version %d of %s", pod.Name, found, o.Name)
	p.latest[o.ID()] = found
	if w.groupOf(o).reverting != "" {
		w.violate("no pod sees a partly reverted volume", fmt.Errorf("pod %s mounts Volume %s", pod.Name, o.Name))
	}
	if role := o.Status.Standby.Role; role != "" && role != v1alpha1.SiteActive {
		w.violate("only the active site admits pods", fmt.Errorf("pod %s mounts Volume %s in the role %s", pod.Name, o.Name, role))
	}
	if want := p.expected[dataName(pod)]; !p.includes(found, want) && !w.isLost(o.ID()) {
		w.violate("no claim gets an empty or outdated volume", fmt.Errorf("pod %s finds version %d, not %d", pod.Name,
			found, want))
	}
	if size := p.writes[found].size; size > o.Spec.Size {
		w.violate("a volume is as large as its content", fmt.Errorf("Volume %s has %d bytes for %d", o.Name, o.Spec.Size, size))
	}
}

// checkDrain is called when a node's guard has been evicted. It disregards the nodes that have
// failed and the voters that have changed during the drain, because the controller may not know of
// them yet.
func (w *world) checkDrain(n *node) error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		voters, left, concerned := w.groupOf(o).voters, 0, false
		knownAt := w.groupOf(o).changedAt
		if stale := w.faults.volumesStale; stale.After(knownAt) && stale.Sub(knownAt) <= maxStall {
			knownAt = stale
		}
		if len(voters) < 2 || !knownAt.Before(n.cordonedSince) {
			continue
		}
		for _, m := range voters {
			other := w.node(m.Node)
			concerned = concerned || other == n
			if other != nil && !other.drained && (other.up || other.downSince.After(n.cordonedSince)) {
				left++
			}
		}
		if concerned && o.Status.Phase == v1alpha1.VolumeReady && left <= len(voters)/2 && !w.isLost(o.ID()) {
			return fmt.Errorf("without %s, Volume %s has %d of %d voters", n.name, o.Name, left, len(voters))
		}
	}
	return nil
}

// checkUnused is called when the deletion of a class has been admitted.
func (w *world) checkUnused(class *v1alpha1.VolumeClass) error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if o.Spec.Class == class.Name {
			return fmt.Errorf("no pod of Volume %s can start without class %s", o.Name, class.Name)
		}
	}
	return nil
}

func (w *world) checkVolumesExist() error {
	p := &w.promises
	for pv := range each[*corev1.PersistentVolume](w.api.objects) {
		h, err := pvc.ParseHandle(pv.Spec.CSI.VolumeHandle)
		must(err)
		ref := pv.Spec.ClaimRef
		claim := w.claim(ref.Namespace, ref.Name)
		kept := claim != nil && claim.UID == ref.UID || retains(pv)
		if o := w.volumeOf(h); kept && (o == nil || deleting(o)) && !w.isHandedOver(h) && !p.discarded[h.ID] && !w.isLost(h.ID) {
			return fmt.Errorf("the Volume of PersistentVolume %s was deleted", pv.Name)
		}
	}
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if o.Spec.Claim == "" && deleting(o) && w.workloadOfVolume(o) != nil && !w.isLost(o.ID()) {
			return fmt.Errorf("Volume %s was deleted under its workload", o.Name)
		}
	}
	return nil
}

func (w *world) checkVolumes() error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if err := w.checkReadable(o); err != nil {
			return fmt.Errorf("Volume %s: %w", o.Name, err)
		}
	}
	return nil
}

func (w *world) checkTombstones() error {
	for _, t := range w.eachTombstone(w.api.objects) {
		if t.Purge || w.api.objects.current(t.Volume) != nil {
			continue
		}
		if err := w.checkReadable(t.Volume); err != nil {
			return fmt.Errorf("the deleted Volume %s: %w", t.Volume.Name, err)
		}
	}
	return nil
}

// checkReadable checks that a pod could get a volume's data, once all nodes run.
func (w *world) checkReadable(o *v1alpha1.VolumeObject) error {
	if w.isLost(o.ID()) {
		return nil
	}
	return w.checkData(o)
}

// checkData is checkReadable without the exemption of a lost volume.
func (w *world) checkData(o *v1alpha1.VolumeObject) error {
	if o.IsStandby() {
		return w.checkStandby(o)
	}
	if o.Status.Phase == v1alpha1.VolumePending {
		if o.Status.Source.Kind == "" || o.Spec.From == "" {
			return nil
		}
		id, text, _ := strings.Cut(o.Spec.From, "@")
		number, err := strconv.Atoi(text)
		must(err)
		source := snapshotRef{w.bucket(o.Status.Cold.Bucket, o.Namespace), pack.Volume(id), pack.Number(number)}
		return w.checkReachable(o.Spec.Class, source, w.promises.expectedIn(o))
	}
	key, err := w.storedKey(o.ID())
	if err == nil && sealKeys(key, o.Namespace).ID() != o.Status.KeyID {
		err = errors.New("the stored key is not the one that encrypts the volume")
	}
	err = errors.Join(err, w.checkDurable(o))
	for _, m := range w.groupOf(o).voters {
		r := w.onDisk(o.ID(), m)
		if r != nil && r.origin != nil && !r.downloaded {
			err = errors.Join(err, w.checkReachable(o.Spec.Class, *r.origin, 0))
		}
		if r != nil && r.cold != nil {
			err = errors.Join(err, w.checkReachable(o.Spec.Class, *r.cold, r.evicted))
		}
	}
	return err
}

// checkDurable checks that the disks hold a quorum of a volume's voters, and its last write.
func (w *world) checkDurable(o *v1alpha1.VolumeObject) error {
	g, left, current := w.groupOf(o), 0, false
	for _, m := range g.voters {
		if r := w.onDisk(o.ID(), m); r != nil {
			left, current = left+1, current || r.state == g.state
		}
	}
	if len(g.voters) > 0 && (left <= len(g.voters)/2 || !current) {
		return fmt.Errorf("the disks have %d of %d voters; one of them has the last write: %t", left, len(g.voters), current)
	}
	return nil
}

// checkReachable is checkSnapshot for a snapshot that is read through a class.
func (w *world) checkReachable(class string, ref snapshotRef, want version) error {
	moved, err := w.follow(class, ref)
	if err != nil {
		return fmt.Errorf("class %s no longer names the bucket of %v", class, ref)
	}
	return w.checkSnapshot(moved, want)
}

func (w *world) checkSnapshot(ref snapshotRef, want version) error {
	if w.rollback.hasLost(string(ref.volume)) {
		return nil
	}
	s, err := ref.read()
	if err == nil && !w.promises.includes(s.version, want) {
		err = fmt.Errorf("snapshot %v has version %d, not %d", ref, s.version, want)
	}
	return err
}

// findGroup returns a group that can be restored through a class, or nil.
func (w *world) findGroup(namespace, class, name string) (*tenantBucket, *inventory.Group) {
	if b, err := w.resolve(namespace, volume.BucketRef(class)); err == nil {
		if g := b.inventory().Group(name); g != nil && !g.Deleting {
			return b, g
		}
	}
	return nil, nil
}

func memberOf(b *tenantBucket, g *inventory.Group) snapshotRef {
	return snapshotRef{b, g.Members[0].ID, g.Members[0].Number}
}

// checkGroup checks the group of a claim or a workload, which has no member if that was never
// mounted.
func (w *world) checkGroup(b *tenantBucket, g *inventory.Group, want version) error {
	switch {
	case g == nil:
		return errors.New("its group is not in the bucket that its class uses")
	case len(g.Members) > 0:
		return w.checkSnapshot(memberOf(b, g), want)
	case want != 0:
		return fmt.Errorf("it is empty, and does not have version %d", want)
	}
	return nil
}

func (w *world) checkContents() error {
	for c := range each[*snapv1.VolumeSnapshotContent](w.api.objects) {
		if !contentReady(c) || deleting(c) || w.promises.forfeited[c.Name] {
			continue
		}
		h := handleOf(c)
		b, g := w.findGroup(h.Namespace, h.Class, h.Name)
		if err := w.checkGroup(b, g, w.promises.expected[c.Spec.VolumeSnapshotRef.Name]); err != nil {
			return fmt.Errorf("content %s: %w", c.Name, err)
		}
	}
	return nil
}

func (w *world) checkSnapshots() error {
	p := &w.promises
	for s := range each[*v1alpha1.Snapshot](w.api.objects) {
		if s.Status.Phase != v1alpha1.SnapshotStored || inventory.Managed(s.Name) || p.discarded[s.Name] {
			continue
		}
		b, g := w.findGroup(s.Namespace, s.Status.Class, s.Name)
		if g == nil && (p.prunes || s.Labels[v1alpha1.LabelSchedule] != "") && w.isSuperseded(s) {
			p.discarded[s.Name] = true
		} else if err := w.checkGroup(b, g, p.expected[s.Name]); err != nil {
			return fmt.Errorf("Snapshot %s: %w", s.Name, err)
		}
	}
	return nil
}

// isSuperseded reports whether retention may delete a Snapshot, because its volume has had a later
// one.
func (w *world) isSuperseded(s *v1alpha1.Snapshot) bool {
	if len(s.Status.Volumes) == 0 {
		return true // the claim had never been mounted
	}
	v := s.Status.Volumes[0]
	return slices.ContainsFunc(w.buckets, func(b *tenantBucket) bool {
		return slices.ContainsFunc(b.everListed, func(g inventory.Group) bool {
			return g.Name != s.Name && !inventory.Managed(g.Name) && g.Schedule == s.Labels[v1alpha1.LabelSchedule] &&
				slices.ContainsFunc(g.Members, func(m inventory.Member) bool { return string(m.ID) == v.ID && uint64(m.Number) >= v.Number })
		})
	})
}

func (w *world) checkInventories() error {
	for _, b := range w.buckets {
		inv := b.inventory()
		for i, g := range inv.Groups {
			if g.Deleting || len(g.Members) == 0 {
				continue
			}
			ref := memberOf(b, &inv.Groups[i])
			err := w.checkSnapshot(ref, 0)
			hasKey := func(id string) bool { return b.objects.Object(pack.Volumes+"/"+string(ref.volume)+"/key/"+id) != nil }
			switch listed := inv.Volume(ref.volume); {
			case err != nil:
			case listed == nil:
				err = fmt.Errorf("the inventory does not list its volume %s", ref.volume)
			case !slices.ContainsFunc(listed.RecoveryKeys, hasKey):
				err = errors.New("no recovery key can open it")
			}
			if err != nil {
				return fmt.Errorf("group %s: %w", g.Name, err)
			}
		}
	}
	return nil
}

// checkOrder checks what eviction relies on when it moves a pin to the newest snapshot. A superseded
// upload that a repair lists is never the newest, so a later one may hold an earlier state.
func (w *world) checkOrder() error {
	for _, b := range w.buckets {
		for _, id := range b.volumes {
			c, previous := b.catalog(id), version(0)
			if c == nil || len(c.Snapshots) < 2 || w.groups[string(id)] == nil || w.isLost(string(id)) {
				continue
			}
			for _, entry := range c.Snapshots {
				ref := snapshotRef{b, id, entry.Number}
				if s, err := ref.read(); err == nil && !w.promises.includes(s.version, previous) {
					return fmt.Errorf("snapshot %v has version %d, and follows version %d", ref, s.version, previous)
				} else if err == nil && !w.promises.unlisted[ref] {
					previous = s.version
				}
			}
		}
	}
	return nil
}
