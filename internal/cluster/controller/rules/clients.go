package rules

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Pods with remote mounts are the clients of a volume. status.ownerNode is then the node of the keeper that
// owns it, which the keepers decide among themselves. The rules only choose the first such node. A shared
// volume has no status.ownerPod. In any other, that pod is the only client.

const (
	// clientGoneAfter is how long a client's pod must be missing, because the cache of pods may lag.
	// The controller also confirms with the API server before it removes the client.
	clientGoneAfter = 5 * time.Second
	// firstNodeTimeout is how long the first node of a new shared volume may be unusable.
	firstNodeTimeout = 30 * time.Second
)

// HoldsReplica reports whether a pod uses a volume's replica on a node, which therefore cannot move.
func (s *State) HoldsReplica(o *v1alpha1.VolumeObject, node string) bool {
	return node == o.Status.OwnerNode && !o.KeeperOwned() && s.InUse(o)
}

// Users returns the pods with a mount of their own: a volume's owner, or the clients of a shared volume.
// It omits the pods that have ended.
func (s *State) Users(o *v1alpha1.VolumeObject) (users []*corev1.Pod) {
	pods := s.index().pods
	if owner := pods[o.Status.OwnerUID]; owner != nil {
		users = append(users, owner)
	}
	for _, c := range o.Status.Clients {
		if pod := pods[c.UID]; pod != nil && c.UID != o.Status.OwnerUID {
			users = append(users, pod)
		}
	}
	return users
}

// OwnerDown returns why the keeper that last owned a volume cannot serve it, or nil if it may be
// serving. It is nil for a volume without remote mounts, or one that is not set up yet.
func (s *State) OwnerDown(o *v1alpha1.VolumeObject) *Diagnosis {
	if !o.KeeperOwned() || o.Status.Phase != v1alpha1.VolumeReady || !o.HadPod() || o.Status.OwnerNode == "" {
		return nil
	}
	m := memberOn(new(o.Volume()), o.Status.OwnerNode)
	if m.Replica == "" {
		return &Diagnosis{Node: o.Status.OwnerNode, Cause: CauseGivenUp, Text: "was removed"}
	}
	if d := s.Diagnose(o, m); d.Cause != CauseNone && d.Cause != CausePluginSilent {
		return &d
	}
	return nil
}

// reconcileKeeperOwned updates the clients of a volume, and takes it through its first placement.
func (p *pass) reconcileKeeperOwned(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	event := p.reconcileClients(o, v)
	switch {
	case volume.ActivityOf(o).Is(volume.AwaitingData):
	case v.Phase == v1alpha1.VolumePending:
		if refusal := p.chooseFirstNode(o, v); refusal.Reason != "" {
			return refusal
		}
	case !v.UsesReplicaGroup() && len(v.Members) == 1: // keepers serve only replica groups
		volume.Grow(v, nil)
	default:
		v.AssignedNode = ""
	}
	return event
}

// reconcileClients removes the clients whose pods have ended, and marks those on lost nodes.
func (p *pass) reconcileClients(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) (event Event) {
	v.Clients = slices.DeleteFunc(v.Clients, func(c v1alpha1.Client) bool {
		if v.Remote && (p.InUse(o) || p.suspect[c.Node]) { // its guests, and the next pod's hints, need the node
			return false
		} else if v.Remote && volume.MayWriteBack(o) && !p.Nodes[c.Node].Down() {
			return false
		}
		return p.index().pods[c.UID] == nil && p.lasted(clientGoneAfter, fact{"client gone", string(o.UID), c.UID})
	})
	for i := range v.Clients {
		c := &v.Clients[i]
		if p.lost[c.Node] && !c.Lost && v.Shared {
			event = warning("ClientLost", "node %s is lost, so the locks of its pods on this volume are released; "+
				"a pod that held any cannot use its mount again", c.Node)
		}
		c.Lost = p.lost[c.Node]
	}
	return event
}

// chooseFirstNode chooses the node whose keeper creates the key of a new volume, or restores it. That is
// the node of a client if possible.
func (p *pass) chooseFirstNode(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	if len(v.Clients) == 0 || volume.HasMember(v, v.OwnerNode) || v.OwnerNode != "" &&
		(p.placer.unsuitable(v.OwnerNode, o, asReplica) == "" || !p.lasted(firstNodeTimeout, fact{"first node", string(o.UID), v.OwnerNode})) {
		return Event{}
	}
	nodes := p.placer.choose(o, asReplica, nil, 1)
	if len(nodes) == 0 {
		return warning("TooFewNodes", "no node can store the volume (%s), so its pods cannot start", p.placer.otherNodes(o, asReplica))
	}
	if own := v.Clients[0].Node; slices.Contains(p.placer.candidatesFor(o, asReplica).nodes, own) && p.placer.lacksSpace(own, o, asReplica) == "" {
		nodes[0] = own
	}
	v.OwnerNode, v.AssignedNode = nodes[0], nodes[0]
	v.Nodes, v.Members, v.Witness = nil, nil, ""
	return Event{}
}

// localOwner returns the pod whose sidecar owns a volume, or nil.
func (s *State) localOwner(o *v1alpha1.VolumeObject) *corev1.Pod {
	if o.KeeperOwned() {
		return nil
	}
	return s.Owner(o)
}
