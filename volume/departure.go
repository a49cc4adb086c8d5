package volume

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/placement"
)

// NodeRemoving reports whether Karpenter or Cluster Autoscaler is about to delete a node, which may be
// nil. Both taint the node and evict its pods, usually without cordoning it.
func NodeRemoving(n *corev1.Node) bool {
	return tainted(n, "karpenter.sh/disrupted", "karpenter.sh/disruption", // the latter before v1
		"ToBeDeletedByClusterAutoscaler")
}

// NodeEvacuating reports whether all replicas must leave a node, which may be nil.
func NodeEvacuating(n *corev1.Node) bool {
	return tainted(n, v1alpha1.TaintEvacuate) || NodeRemoving(n)
}

func tainted(n *corev1.Node, keys ...string) bool {
	return n != nil && slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return slices.Contains(keys, t.Key) })
}

// NodeZone returns the zone of a node, or "" if the node is nil or has no zone label.
func NodeZone(n *corev1.Node) string {
	if n == nil {
		return ""
	}
	return n.Labels[corev1.LabelTopologyZone]
}

// Dispensable returns the nodes of which one should give up its replica when the volume's pod starts on
// a node that has none. These are the nodes that have failed, or else those that are being evacuated,
// or else those whose departure leaves the best zone spread. It returns none if that makes no
// difference. lookup returns nil for a node that is unknown.
func Dispensable(o *v1alpha1.VolumeObject, to string, lookup func(node string) *corev1.Node) (nodes []string) {
	v := o.Volume()
	failed := func(node string) bool { return slices.Contains(o.Status.Avoid, node) }
	if len(v.Nodes) < 2 || v.Phase == v1alpha1.VolumePending || slices.Contains(v.Nodes, to) || slices.ContainsFunc(v.Nodes, failed) {
		return o.Status.Avoid
	}
	zones := make([]string, len(v.Nodes))
	for i, name := range v.Nodes {
		n := lookup(name)
		if zones[i] = NodeZone(n); NodeEvacuating(n) {
			nodes = append(nodes, name)
		}
	}
	if len(nodes) > 0 || slices.ContainsFunc(v.Nodes, func(node string) bool { return !hasVoter(&v, node) }) {
		return nodes
	}
	zone, least := NodeZone(lookup(to)), 0
	for i, name := range v.Nodes {
		switch crowding := placement.Crowding(slices.Replace(slices.Clone(zones), i, i+1, zone)); {
		case name == v.Witness: // the controller moves a witness at little cost
		case len(nodes) == 0 || crowding < least:
			nodes, least = []string{name}, crowding
		case crowding == least:
			nodes = append(nodes, name)
		}
	}
	if slices.Contains(nodes, v.OwnerNode) {
		return nil // BringTo prefers the pod's previous node anyway
	}
	return nodes
}
