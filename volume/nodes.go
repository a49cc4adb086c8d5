package volume

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Place assigns nodes to a Pending volume. The first node is the owner's. If witness is true, the
// last node hosts the witness.
func Place(v *v1alpha1.Volume, nodes []string, witness bool) {
	v.Nodes, v.Replicas, v.Witness = nodes, len(nodes), ""
	if witness {
		v.Replicas, v.Witness = len(nodes)-1, nodes[len(nodes)-1]
	}
	v.Grouped = v.Replicas == 1
	v.Members = slices.DeleteFunc(v.Members, func(m v1alpha1.Member) bool {
		return !slices.Contains(nodes, m.Node) || m.Witness != (m.Node == v.Witness)
	})
	bootstrap(v)
}

// Replace moves a replica from node to by. lost marks the old replica's disk as permanently lost.
func Replace(v *v1alpha1.Volume, node, by string, lost bool) {
	leave(v, node, lost)
	if i := slices.Index(v.Nodes, node); i >= 0 {
		v.Nodes[i] = by
	}
	if v.Witness == node {
		v.Witness = by
	}
	cancelLeave(v, by)
}

// BringTo ensures that the node on which the volume's pod will run gets a replica. If that node has
// none, it replaces another node, preferring an unavailable node, then a node without a voter, then
// the pod's previous node.
func BringTo(v *v1alpha1.Volume, node string, unavailable func(node string) bool) {
	from := v.OwnerNode
	v.OwnerNode = node
	evictionCandidate := func(except ...string) string {
		nodes := slices.DeleteFunc(slices.Clone(v.Nodes), func(n string) bool { return slices.Contains(except, n) })
		for _, spare := range []func(string) bool{
			unavailable,
			func(n string) bool { return !hasVoter(v, n) },
			func(n string) bool { return n == from },
			func(n string) bool { return n != v.Witness },
		} {
			for _, n := range slices.Backward(nodes) {
				if spare(n) {
					return n
				}
			}
		}
		return ""
	}
	if len(v.Nodes) == 0 {
		v.Nodes = []string{node}
	} else if !slices.Contains(v.Nodes, node) {
		Replace(v, evictionCandidate(), node, false)
	}
	// A witness cannot serve the pod, so swap the witness with a data replica.
	if to := evictionCandidate(node); v.Witness == node && to != "" {
		leave(v, node, false)
		leave(v, to, false)
		v.Witness = to
		cancelLeave(v, node)
		cancelLeave(v, to)
	}
}

func hasVoter(v *v1alpha1.Volume, node string) bool {
	return slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool { return m.Node == node && m.Votes() && !m.Lost })
}

// Nodes returns the desired nodes of the volume's members.
func Nodes(v *v1alpha1.Volume) []string {
	if !v.UsesReplicaGroup() && len(v.Members) > 0 {
		return []string{v.Members[0].Node}
	}
	return slices.Clone(v.Nodes)
}

// Bound returns the node that has the volume's only replica, to which pods are therefore
// restricted. It returns "" if pods can run on any node.
func Bound(v *v1alpha1.Volume) string {
	for _, m := range v.Members {
		only := v.LiveReplicas() == 1 && m.Votes() && !m.Lost && !m.Witness
		if !v.UsesReplicaGroup() || only {
			return m.Node
		}
	}
	return ""
}

// CheckResize returns an error if the number of replicas cannot be changed now.
func CheckResize(v *v1alpha1.Volume) error {
	switch {
	case v.Phase != v1alpha1.VolumeReady || len(v.Members) == 0:
		return errors.New("the volume has not been mounted yet, so its class still determines the number of replicas")
	case v.MajorityLost() || v.Survivor != "":
		return fmt.Errorf("the volume has lost a majority of its replicas (%s): recover it first", Describe(v))
	}
	return nil
}

// Grow adds replicas on more nodes. They are rebuilt while the volume is in use.
func Grow(v *v1alpha1.Volume, more []string) {
	if !v.UsesReplicaGroup() {
		v.OwnerNode = v.Members[0].Node
	}
	v.Nodes = append(Nodes(v), more...)
	v.Replicas, v.Grouped = len(v.Nodes), true
	for _, node := range more {
		cancelLeave(v, node)
	}
}

// GrowWithWitness gives a volume with one replica a second replica and a witness.
func GrowWithWitness(v *v1alpha1.Volume, replica, witness string) {
	v.Witness = witness
	Grow(v, []string{replica, witness})
	v.Replicas = 2
}

// Shrink keeps n replicas, including the owner's, and marks the others and any witness as leaving. The
// remaining replicas must be in-sync voters.
func Shrink(v *v1alpha1.Volume, n int, inSync func(replica string) bool) error {
	var nodes, behind []string
	for _, m := range v.Members {
		switch good := m.Role == v1alpha1.RoleVoter && !m.Lost && inSync(m.Replica); {
		case m.Witness:
		case good && m.Node == v.OwnerNode:
			nodes = slices.Insert(nodes, 0, m.Node)
		case good:
			nodes = append(nodes, m.Node)
		case m.Node == v.OwnerNode && !m.Lost:
			return fmt.Errorf("the replica on the pod's node %s is not yet an in-sync voter (%s)", m.Node, m.Role)
		default:
			behind = append(behind, m.Node)
		}
	}
	if len(nodes) < n {
		return fmt.Errorf("only %d replicas are in-sync voters (not in sync: %s)", len(nodes), strings.Join(behind, ", "))
	}
	v.Replicas, v.Nodes, v.Grouped, v.Witness = n, nodes[:n], true, ""
	for _, m := range slices.Clone(v.Members) {
		if !slices.Contains(v.Nodes, m.Node) {
			leave(v, m.Node, false)
		}
	}
	return nil
}
