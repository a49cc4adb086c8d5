package simulation

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

// node is a machine with its kubelet, node plugin, keeper and sidecars. It reads and writes the API
// server without delay, and changes Volumes only through the transitions of package volume.
type node struct {
	w          *world
	name, zone string
	label      string // volume.NodeLabel
	skew       time.Duration
	up         bool
	downSince  time.Time
	destroyed  bool // it never returns
	// cordonedSince is set during a drain, and drained once the drain has evicted the node's guard.
	cordonedSince       time.Time
	drained, evacuating bool
	cordonedOnly        bool  // it is cordoned, and nothing drains it
	otherFiles          int64 // bytes on the first disk that are not replicas
	hasSecondDisk       bool
	gray

	records []*record            // on the disk
	mounts  map[types.UID]*mount // by pod
}

// record is what a node knows and has of one volume.
type record struct {
	object   *v1alpha1.VolumeObject // the newest version that the node has seen
	deleted  bool                   // the node has seen a tombstone
	key      []byte                 // only in memory
	replicas []*replica
	copiedAt time.Time // when the restore or clone that has begun will end
}

func (w *world) addNode() bool {
	if len(w.nodes) >= 6 {
		return false
	}
	inZone := map[string]int{}
	for _, n := range w.nodes {
		inZone[n.zone]++
	}
	n := &node{w: w, name: w.newName("node"), up: true, mounts: map[types.UID]*mount{},
		zone: slices.MinFunc([]string{"a", "b", "c"}, func(a, b string) int { return inZone[a] - inZone[b] })}
	n.label, w.nodes = volume.NodeLabel(n.name), append(w.nodes, n)
	return true
}

func (w *world) node(name string) *node {
	for _, n := range w.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (n *node) now() time.Time { return time.Now().Add(n.skew) }

func (n *node) powerOff() {
	n.w.log("%s is down", n.name)
	n.up, n.downSince = false, time.Now()
	clear(n.mounts)
	for _, r := range n.records {
		r.key, r.copiedAt = nil, time.Time{}
	}
}

func (n *node) powerOn() {
	if n.up || n.destroyed || n.zoneLost {
		return
	}
	n.w.log("%s is up", n.name)
	n.up, n.w.changed = true, true
	n.syncRecords()
}

// record returns the record of a volume, or nil. n may be nil.
func (n *node) record(id string) *record {
	if n != nil {
		for _, r := range n.records {
			if r.object.ID() == id {
				return r
			}
		}
	}
	return nil
}

// replica returns a replica on the disk, or nil. r may be nil.
func (r *record) replica(id string) *replica {
	if r != nil {
		for _, p := range r.replicas {
			if p.id == id {
				return p
			}
		}
	}
	return nil
}

func (n *node) turn() {
	name := health.ContactName(n.name)
	if contact := find[*corev1.ConfigMap](n.w.api.objects, system, name); contact != nil {
		n.publishBlocked(contact)
	} else {
		n.w.create(&corev1.ConfigMap{Namespace: system, Name: name,
			Labels: map[string]string{health.LabelContact: ""}})
	}
	n.syncRecords()
	n.runKubelet()
	for _, r := range n.records {
		if o := n.w.volumeOfRecord(r); o != nil {
			r.object = o
			n.deleteGarbage(r)
			n.join(r)
			n.cloneReplica(r)
			n.runOwner(r)
			n.runRevert(r)
			n.runStandby(r)
			n.runSidecar(r)
		}
	}
	n.records = slices.DeleteFunc(n.records, func(r *record) bool { return !metav1.HasLabel(r.object.ObjectMeta, n.label) })
}

func (w *world) volumeOfRecord(r *record) *v1alpha1.VolumeObject {
	if o := find[*v1alpha1.VolumeObject](w.api.objects, r.object.Namespace, r.object.Name); o != nil &&
		o.ID() == r.object.ID() {
		return o
	}
	return nil
}

// syncRecords follows the Volumes that concern the node, and repairs those that etcd has rolled
// back or lost.
func (n *node) syncRecords() {
	n.records = slices.DeleteFunc(n.records, func(r *record) bool {
		o := n.w.volumeOfRecord(r)
		if o == nil {
			return n.resolveGone(r)
		}
		if volume.Behind(o, r.object) {
			n.w.count("effect: a node repairs a Volume")
			if o.Status.KeyID == "" {
				n.ensureKey(r)
			}
			o = edit(n.w, o, func(o *v1alpha1.VolumeObject) { volume.Restore(o, r.object, n.now()) })
		}
		r.object, r.deleted = o, false
		return !metav1.HasLabel(o.ObjectMeta, n.label)
	})
	for o := range each[*v1alpha1.VolumeObject](n.w.api.objects) {
		if metav1.HasLabel(o.ObjectMeta, n.label) {
			n.observe(o)
		}
	}
}

func (n *node) observe(o *v1alpha1.VolumeObject) *record {
	r := n.record(o.ID())
	if r == nil {
		r = &record{}
		n.records = append(n.records, r)
	}
	r.object = o
	return r
}

// resolveGone recreates a Volume that has disappeared without a tombstone. It reports whether the
// volume's data must be deleted.
func (n *node) resolveGone(r *record) (purge bool) {
	w := n.w
	for _, t := range w.eachTombstone(w.api.objects) {
		if t.Of(r.object) && (t.Volume.UID == r.object.UID || !volume.Behind(t.Volume, r.object)) {
			if r.deleted = true; t.Purge {
				w.changed = true
				w.log("%s purges %s", n.name, r.object.Name)
			}
			return t.Purge
		}
	}
	if r.deleted || volume.OnlyMountedOn(r.object, n.name) || w.api.objects.current(r.object) != nil || !n.ensureKey(r) ||
		volume.KeyHolder(r.object) == n.name { // as in the plugin, a key holder only supplies its share
		return false
	}
	w.count("effect: a node recreates a Volume")
	r.object = volume.Revived(r.object)
	w.create(r.object)
	return false
}

// ensureKey restores a volume's key from memory, and reports whether the API server then has it.
func (n *node) ensureKey(r *record) bool {
	if r.object.Status.KeyID == "" || keySecret(n.w.api.objects, r.object.ID()) != nil {
		return true
	}
	if r.key == nil || n.w.checkKeyService() != nil {
		return false
	}
	n.w.count("effect: a node restores a key")
	n.w.storeKey(r.object, r.key)
	return true
}

// modify applies a transition to a volume.
func (n *node) modify(r *record, change func(*v1alpha1.Volume)) {
	r.object = edit(n.w, r.object, func(o *v1alpha1.VolumeObject) {
		v := new(o.Volume()).Clone()
		change(&v)
		volume.Store(o, v, n.now())
	})
}

func (n *node) deleteGarbage(r *record) {
	due := func(g v1alpha1.Garbage) bool { return g.Due && g.Node == n.name }
	for _, g := range r.object.Status.Garbage {
		if due(g) {
			r.replicas = slices.DeleteFunc(r.replicas, func(p *replica) bool { return p.id == g.Replica })
			n.w.count("outcome: a removed replica is deleted")
		}
	}
	if slices.ContainsFunc(r.object.Status.Garbage, due) {
		r.object = edit(n.w, r.object, func(o *v1alpha1.VolumeObject) {
			o.Status.Garbage = slices.DeleteFunc(o.Status.Garbage, due)
			volume.Store(o, o.Volume(), n.now())
		})
	}
}

// join creates an empty replica where the volume needs one. The owner's sidecar creates its own
// first one.
func (n *node) join(r *record) {
	v := r.object.Volume()
	pending := v.Phase == v1alpha1.VolumePending
	if pending && v.OwnerNode == "" && v.KeyID == "" {
		return
	}
	if v.UsesReplicaGroup() && slices.Contains(v.Nodes, n.name) && !volume.HasMember(&v, n.name) && (!pending ||
		v.OwnerNode != n.name) {
		n.addReplica(r, &replica{filled: pending}, "")
	} else if old, next := volume.DiskChange(&v, n.name); old != nil && next == nil &&
		(v.Remote || n.mounts[types.UID(v.OwnerUID)] == nil) {
		n.w.count("outcome: a replica changes disks")
		n.addReplica(r, &replica{onSecondDisk: health.DiskID(old.Disk) == ""}, "")
	}
}

// addReplica joins a volume. keyID is set for the replica that chooses the key.
func (n *node) addReplica(r *record, p *replica, keyID string) {
	p.id, r.replicas = volume.NewID(), append(r.replicas, p)
	if r.object.Status.Phase == v1alpha1.VolumePending {
		g := n.w.groupOf(r.object)
		g.voters, g.state = nil, p.state
	}
	directory := "disk-0"
	if m := r.object.Status.Move; p.onSecondDisk || m.To == n.name && m.Disk == secondDisk && m.From != m.To {
		directory, p.onSecondDisk = "disk-0-"+secondDiskID, true
	}
	n.modify(r, func(v *v1alpha1.Volume) {
		if keyID != "" {
			v.KeyID = keyID
		}
		volume.Join(v, v1alpha1.Member{Replica: p.id, Node: n.name, Disk: directory})
	})
}

// loadKey puts a volume's key into the node's memory. With create, it generates that of a new
// volume.
func (n *node) loadKey(r *record, create bool) (err error) {
	if r.key != nil {
		return nil
	}
	if err := n.w.checkKeyService(); err != nil {
		return err
	}
	if r.key, err = n.w.storedKey(r.object.ID()); errors.Is(err, errNoKey) && create && r.object.Status.KeyID == "" {
		r.key = make([]byte, 32)
		_, err = rand.Read(r.key)
		n.w.storeKey(r.object, r.key)
	}
	return err
}

// warn records an event, unless the same one is recent.
func (n *node) warn(about client.Object, reason string, err error) {
	for _, e := range slices.Backward(n.w.api.warnings) {
		if e.InvolvedObject.UID == about.GetUID() && e.Reason == reason && time.Since(e.LastTimestamp.Time) < time.Minute {
			return
		}
	}
	n.w.recordEvent(&corev1.Event{Namespace: about.GetNamespace(),
		InvolvedObject: corev1.ObjectReference{Name: about.GetName(), UID: about.GetUID()},
		Type:           corev1.EventTypeWarning, Reason: reason, Message: fmt.Sprintf("node %s: %v", n.name, err),
		LastTimestamp: metav1.Now()})
}

// report returns the node plugin's health report.
func (n *node) report() *health.Node {
	all := &health.Node{Keeper: true, Free: 1 << 40, KeyService: n.w.keyService.enabled, Disks: n.reportDisks(),
		Replicas: map[string]health.Replica{}, Silent: map[string]time.Duration{}, LostDevices: n.lostDevices()}
	for _, r := range n.records {
		all.Volumes = append(all.Volumes, r.object.ID())
		o := n.w.volumeOfRecord(r)
		if o == nil {
			continue
		}
		for _, c := range o.Status.Clients {
			if peer := n.w.node(c.Node); peer != nil && !peer.up && volume.HasMember(new(o.Volume()), n.name) {
				all.Silent[c.Node] = time.Since(peer.downSince)
			}
		}
		for _, m := range o.Status.Members {
			if peer := n.w.node(m.Node); peer == n && !m.Lost {
				all.Replicas[health.ReplicaKey(o.ID(), m.Replica)] = n.reportReplica(o, m)
			} else if peer == nil {
				all.Silent[m.Node] = time.Hour
			} else if !peer.up {
				all.Silent[m.Node] = time.Since(peer.downSince)
			}
		}
	}
	return all
}

func (n *node) reportReplica(o *v1alpha1.VolumeObject, m v1alpha1.Member) (r health.Replica) {
	p, g := n.w.running(o, m), n.w.groupOf(o)
	if p == nil {
		if n.record(o.ID()).replica(m.Replica) == nil {
			r.State = report.Missing
		} else if !n.replicates() {
			r.State = report.Syncing
		}
		return r
	}
	r.State, r.Format, r.Size = report.Syncing, v1alpha1.FormatStandby, o.Spec.Size
	if o.KeeperOwned() && n.w.servingKeeper(o) == n || !o.KeeperOwned() && n.mounts[types.UID(o.Status.OwnerUID)] != nil {
		r.Usage = health.Usage{Bytes: uint64(o.Spec.Size), UsedBytes: uint64(contentOf(o))}
	}
	if n.w.hasQuorum(o) {
		runs := func(m v1alpha1.Member) bool { return n.w.running(o, m) != nil }
		if r.Leader = g.voters[slices.IndexFunc(g.voters, runs)].Replica; r.Leader == m.Replica {
			r.Obstacles = n.w.obstacles(o)
		}
		if p.filled && p.state == g.state {
			r.State = report.InSync
		}
	}
	r.Complete = p.filled
	r.Independent = p.filled && p.origin == nil
	r.Recalled = r.Independent && p.cold == nil && o.Status.EvictAbove == 0
	return r
}
