package rules

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

const (
	joinTimeout = 10 * time.Second // how long a new volume waits for a node to join
	stuckAfter  = 30 * time.Second // how long a catch-up may make no progress
	// goneAfter is how long a Node object may be missing, or a replica may be failing on a
	// responsive node, before the replica is replaced.
	goneAfter   = time.Minute
	maxRebuilds = 2 // concurrent rebuilds per target node
	// obstructedFor is how long no replica is rebalanced to a node whose link or disk has cost it one.
	obstructedFor = 45 * time.Minute
)

// reconcileVolumes makes at most one change to each volume, starting with the volumes that have the
// fewest replicas in sync.
func (p *pass) reconcileVolumes() {
	if p.Now.Sub(p.planned) >= planEvery {
		p.move, p.planned = p.placer.nextMove(), p.Now
	}
	due, skipped := p.splitSteady()
	p.placer.unaccounted = skipped
	inSync := make(map[*v1alpha1.VolumeObject]int, len(due))
	for _, o := range due {
		inSync[o] = p.replicasInSync(o)
		p.placer.account(o, nil)
	}
	fewest := func(a, b *v1alpha1.VolumeObject) int {
		return cmp.Or(inSync[a]-inSync[b], len(a.Status.Nodes)-len(b.Status.Nodes))
	}
	slices.SortStableFunc(due, fewest)
	for _, o := range due {
		p.reconcileWithHistory(o)
	}
}

// zonesOf returns the zone of each node that has or gets a replica, or nil if all are in one zone.
func (s *State) zonesOf(v *v1alpha1.Volume) map[string]string {
	zones, several := map[string]string{}, false
	for _, m := range v.Members {
		zones[m.Node] = ""
	}
	for _, node := range v.Nodes {
		zones[node] = ""
	}
	var last *string
	for node := range zones {
		zone := ""
		if n := s.Nodes[node]; n.Object != nil {
			zone = n.zone()
		}
		zones[node], several, last = zone, several || last != nil && *last != zone, &zone
	}
	if !several {
		return nil
	}
	return zones
}

func (p *pass) reconcileVolume(was *v1alpha1.VolumeObject) {
	if was.Status.KeyID != "" && !p.KeptKeys[was.ID()] {
		p.do(KeepKey, was, Event{})
	}
	if p.reconcileDeletion(was) || volume.ActivityOf(was).Is(volume.Following) { // an update would fix its ID
		return
	}
	if p.isolated {
		return
	}
	o := was.DeepCopy()
	class := p.Classes[o.Spec.Class]
	if o.Status.DiskTags = slices.Clone(class.DiskTags); !EngineLocal(o) {
		o.Status.Limits = o.Spec.Limits.Or(class.Limits).Within(p.MaxLimits)
	}
	if class.Bucket.URL != "" {
		o.Status.BucketScrub = class.BucketScrub.WithDefaults()
	} else if !o.Status.Cold.Bound() { // cold data outlives its class
		o.Status.BucketScrub = v1alpha1.BucketScrub{}
	}
	if o.Status.Locality = ""; class.Locality == v1alpha1.LocalityPreferred {
		o.Status.Locality = class.Locality
	}
	v := o.Volume()
	v = v.Clone()
	var event Event
	if v.KeeperOwned() {
		event = p.reconcileKeeperOwned(o, &v)
	}
	event = cmp.Or(p.reconcileReplicas(o, &v), event)
	if event.Reason == "" && slices.Contains(p.move.Volumes, was) {
		event = p.startMove(o, &v, p.move.Move, p.move.Why)
	}
	o.Status.Zones = p.zonesOf(&v)
	independent := p.noteIndependence(o)
	rebound, coldEvent := p.reconcileCold(o, &v)
	p.noteBucketUse(o)
	if p.condemnGarbage(o) || rebound || independent || !volume.Equal(v, was.Volume()) {
		volume.Store(o, v, p.Now)
		p.placer.account(o, was.Status.Nodes)
	}
	event = cmp.Or(event, p.summary.summarize(o))
	p.updateOrphaned(o)
	p.chooseKeyHolder(o)
	volume.Protect(o) // so that nodes can tell a deletion from the loss of the object
	o.Set(o.Volume()) // gives a Volume of an older version its ID and labels
	volume.Label(o)
	regranted := p.grants.update(o, was)
	outdated := p.summary.present(o) || regranted
	if o.Status.Generation != was.Status.Generation || v.Phase == v1alpha1.VolumeReady && !reflect.DeepEqual(o.Status, was.Status) || outdated ||
		o.Spec != was.Spec || !maps.Equal(o.Labels, was.Labels) || len(o.Finalizers) != len(was.Finalizers) || !maps.Equal(o.Annotations, was.Annotations) {
		p.grants.sign(o)
		p.do(Update, o, event)
	} else if event.Reason != "" {
		p.do(Notify, o, event)
	}
	if coldEvent.Reason != "" {
		p.do(Notify, o, coldEvent)
	}
}

// account adds a volume to the load of each of its nodes, except those in counted.
func (p *placer) account(o *v1alpha1.VolumeObject, counted []string) {
	v, slot := o.Volume(), siblings(o)
	if a := volume.ActivityOf(o); a.Is(volume.WithoutReplicas) && a.Worker != "" {
		node := a.Worker
		p.load[node], p.slots[slot] = health.AddSizes(p.load[node], onDisk(o, v.Size)), append(p.slots[slot], node)
	}
	for _, node := range volume.Nodes(&v) {
		if slices.Contains(counted, node) {
			continue
		}
		if node != v.Witness {
			p.load[node] = health.AddSizes(p.load[node], onDisk(o, v.Size))
		}
		p.slots[slot] = append(p.slots[slot], node)
		// Do not count the pod's own replica or a failing one as a rebuild, because they could
		// block other rebuilds forever.
		m := memberOn(&v, node)
		if !m.Votes() && !m.Filled && node != v.OwnerNode && p.Majority(o) && p.failing(o, m) == "" {
			p.rebuilds[node]++
		}
	}
}

// memberOn returns a volume's newest member on a node, or a member without a replica ID if there is
// none.
func memberOn(v *v1alpha1.Volume, node string) v1alpha1.Member {
	for _, m := range slices.Backward(v.Members) {
		if m.Node == node && !m.Lost {
			return m
		}
	}
	return v1alpha1.Member{Node: node}
}

func (p *pass) reconcileReplicas(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	if v.Phase != v1alpha1.VolumeReady {
		if refusal := p.requestedMove(o, v); refusal.Reason != "" { // it must not take effect much later
			return refusal
		}
	}
	if v.Phase == v1alpha1.VolumePending && volume.ActivityOf(o).Is(volume.WithoutReplicas) {
		return p.placeStandby(o, v)
	}
	if v.Phase == v1alpha1.VolumePending && v.UsesReplicaGroup() {
		return p.place(o, v)
	}
	if v.Phase != v1alpha1.VolumeReady {
		return Event{}
	}
	for _, rule := range []func(*v1alpha1.VolumeObject, *v1alpha1.Volume) Event{
		p.acceptLoss, p.followOwner, p.rebuildMissing, p.followMove, p.replaceReplica, p.resize, p.requestedMove,
	} {
		if event := rule(o, v); event.Reason != "" {
			return event
		}
	}
	return Event{}
}

func (p *pass) acceptLoss(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	order, given := o.Annotations[v1alpha1.AnnotationAcceptLoss]
	if !given {
		return Event{}
	}
	delete(o.Annotations, v1alpha1.AnnotationAcceptLoss)
	survivor, err := p.Survivor(o)
	if order != strconv.FormatUint(v.Generation, 10) {
		err = errors.New("the volume has changed since accept-loss was requested; check kubectl remora status")
	}
	if err != nil {
		return warning("LossNotAccepted", "accept-loss was rejected and nothing was changed: %v", err)
	}
	volume.AcceptLoss(v, survivor)
	o.Status.AcceptedLosses++
	return warning("LossAccepted",
		"the volume continues from the replica on node %s; data that only the other replicas had is lost", survivor.Node)
}

// followOwner adds a replica on the owner's node if that node has none. This happens when an etcd
// restore brings a pod back to a node whose replica has since been replaced.
func (p *pass) followOwner(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	if !v.UsesReplicaGroup() || p.localOwner(o) == nil || slices.Contains(v.Nodes, v.OwnerNode) || p.Nodes[v.OwnerNode].Report == nil {
		return Event{}
	}
	volume.BringTo(v, v.OwnerNode, func(node string) bool { return p.suspect[node] })
	return normal("CopyExchanged", "adding a replica on node %s, where the pod runs", v.OwnerNode)
}

// rebuildMissing rebuilds the replica of a node that came back with an empty disk, or that has
// another disk in place of a failed one. It waits while the other replicas have no quorum, because the
// disk may merely be unmounted.
func (p *pass) rebuildMissing(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	for _, m := range v.Members {
		// A running pod cannot switch to another disk, so moveBlockedPod goes first.
		if p.onFailedDisk(m) && (p.HoldsReplica(o, m.Node) ||
			len(p.Nodes[m.Node].UsableDisks(p.tagsFor(o, kindOn(o, m.Node)))) == 0) {
			continue
		}
		if p.Replica(o, m).State == status.Missing && p.lasted(joinTimeout, fact{"missing", o.ID(), m.Replica}) &&
			p.Majority(o, m.Node) && (v.CanSpare(m.Replica) || !m.Votes() && !m.Filled) { // such a learner cannot have begun to vote
			why := "is missing from the disk of node " + m.Node
			if p.onFailedDisk(m) {
				why = fmt.Sprintf("on node %s is on a disk that is %s", m.Node, p.faultUnder(m).Describe())
			}
			v.MarkLost(m.Replica)
			return warning("CopyLost", "the replica %s; rebuilding it from the other replicas", why)
		}
	}
	return Event{}
}

// failing describes what is wrong with a replica on a responsive node, or returns "" if nothing is.
func (p *pass) failing(o *v1alpha1.VolumeObject, m v1alpha1.Member) string {
	r, disk := p.Replica(o, m), p.faultUnder(m)
	switch progress := (fact{"progress", health.ReplicaKey(o.ID(), m.Replica), [2]uint64{r.Applied, r.Missing}}); {
	// The pod's own writes may be what makes its disk slow, and would do the same on another node.
	case disk != "" && (disk != health.DiskSlow || m.Node != o.Status.OwnerNode):
		return "is on a disk that is " + disk.Describe()
	case r.State == status.Offline || r.State == status.Damaged:
		return "has stopped with an error"
	case r.Full:
		return "has a full disk"
	case r.State == status.Syncing && r.Leader != "" && r.Behind+r.Missing > 0 && p.lasted(stuckAfter, progress):
		return stuckText
	}
	return ""
}

// problem describes what is wrong with a volume's replica on a node, and reports whether the
// replica is due for replacement.
func (p *pass) problem(o *v1alpha1.VolumeObject, node string) (why string, due bool) {
	n, m := p.Nodes[node], memberOn(new(o.Volume()), node)
	wait := p.ReplaceAfter
	switch failing := p.failing(o, m); {
	case n.evacuating():
		why, wait = "is being evacuated", 0
	case n.Object == nil:
		why, wait = "is on a node that was deleted", min(wait, goneAfter)
	case failing != "":
		why, wait = failing, min(wait, goneAfter)
	case n.Cordoned() && p.poolIsCordoned(o):
		why, wait = cordonedText, 0
	case p.Drained(node):
		why, wait = drainedText, p.DrainedAfter
	case !working(p.Replica(o, m)):
		why = "is unavailable"
	case p.Obstructed(o, m).Cause != CauseNone:
		why = obstructedText
	default:
		return "", false
	}
	return why, p.lasted(wait, fact{why, string(o.UID), node})
}

// These problems of a replica also decide the reason of a condition.
const (
	cordonedText   = "is on a cordoned node, as most of the volume's replicas are or were"
	drainedText    = "is on a drained node"
	stuckText      = "is stuck"
	obstructedText = "is held up by its network or its disk"
)

// poolIsCordoned reports whether so many of a volume's nodes are cordoned that they cannot all be
// drained. An upgrade that replaces a node pool begins like that, and later deletes the nodes whether
// or not they are drained. Garbage counts, so that the last replicas follow the first.
func (s *State) poolIsCordoned(o *v1alpha1.VolumeObject) bool {
	cordoned := slices.DeleteFunc(volume.Concerned(o), func(node string) bool { return !s.Nodes[node].Cordoned() })
	return len(o.Status.Nodes) > 1 && len(cordoned) > len(o.Status.Nodes)/2
}

// replaceReplica moves at most one replica to another node. The replica on the pod's own node is
// not moved while the pod exists.
func (p *pass) replaceReplica(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	for _, node := range v.Nodes {
		why, due := p.problem(o, node)
		if !due || p.suspended || p.awaitsZone(node) || !p.Majority(o) || node == v.OwnerNode && p.localOwner(o) != nil {
			continue
		}
		if by := p.placer.chooseReplacement(o, v, node); len(by) == 0 {
			p.guards.requestReplacement(o, node)
		} else if !p.busy(by[0]) {
			volume.Replace(v, node, by[0], false)
			// The next pass may choose this node for another replica, which must not be due at once.
			delete(p.seen, fact{why, string(o.UID), node})
			if why == obstructedText { // the evidence ends with the replica, and a rebalance could return it at once
				p.aborted[node], why = p.Now.Add(obstructedFor-retryMoveAfter), p.Obstructed(o, memberOn(v, node)).Text
			}
			return normal("CopyExchanged", "the replica on %s %s; rebuilding a replacement on node %s", node, why, by[0])
		}
	}
	return Event{}
}

// chooseReplacement returns the node for the replacement of a member, if there is one. If no node can promise
// the space, it accepts one that is already overcommitted.
func (p *placer) chooseReplacement(o *v1alpha1.VolumeObject, v *v1alpha1.Volume, node string) []string {
	others := without(v.Nodes, node)
	if by := p.choose(o, kindOn(o, node), others, 1, node); len(by) > 0 {
		return by
	}
	p.replacing = true
	defer func() { p.replacing = false }()
	return p.choose(o, kindOn(o, node), others, 1, node)
}

func without(nodes []string, node string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(other string) bool { return other == node })
}

func (p *pass) busy(node string) bool { return p.rebuilds[node] >= maxRebuilds }

// condemnGarbage approves the deletion of replicas that left the volume at least GarbageAfter ago.
// It does so only while the volume is fully in sync or a standby, when their data cannot be needed.
// It reports whether it changed the object.
func (p *pass) condemnGarbage(o *v1alpha1.VolumeObject) bool {
	if len(o.Status.Garbage) == 0 || !p.Settled(o) && !volume.ActivityOf(o).Is(volume.WithoutReplicas) {
		return false
	}
	// Garbage on a cordoned node is the only record that the remaining replicas are part of an old pool.
	if slices.ContainsFunc(o.Status.Nodes, func(node string) bool { return p.Nodes[node].Cordoned() }) && p.poolIsCordoned(o) {
		return false
	}
	var kept []v1alpha1.Garbage
	for _, g := range o.Status.Garbage {
		if !g.Due && g.Replica != volume.ActivityOf(o).Seed && p.Now.Sub(g.Since.Time) >= p.GarbageAfter {
			g.Due = true
			requestUnpin(o, g.Replica)
		}
		if !g.Due || p.Nodes[g.Node].Object != nil {
			kept = append(kept, g)
		}
	}
	changed := !slices.Equal(kept, o.Status.Garbage)
	o.Status.Garbage = kept
	return changed
}
