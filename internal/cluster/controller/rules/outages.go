package rules

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Many nodes that seem to fail at once have one of three causes:
//
//   - A zone is lost. Its pods fail over, but its replicas are not rebuilt, because zones usually return.
//   - The control plane or the whole network has failed. Nothing is failed over or rebuilt.
//   - This controller is isolated. It draws no conclusion from the missing reports, and hands over its Lease.

// These are the reasons of the events on a controller's pod that begin and end its isolation.
const (
	ReasonIsolated    = "ControllerIsolated"
	ReasonReconnected = "ControllerReconnected"
)

// findOutage sets lostZone, suspended, isolated, connected and handOver.
func (p *pass) findOutage() {
	type count struct{ nodes, doubtful, stale int }
	var all count
	zones, reached, unreached, flaky := map[string]count{}, 0, 0, 0
	for name, n := range p.Nodes {
		if n.tainted(corev1.TaintNodeOutOfService) { // an administrator has confirmed its loss
			continue
		}
		z := zones[n.zone()]
		z.nodes, all.nodes = z.nodes+1, all.nodes+1
		if p.leaseStale(name, p.LostAfter) {
			z.stale, all.stale = z.stale+1, all.stale+1
		}
		switch {
		case p.leaseStale(name, p.doubtfulAfter()):
			z.doubtful, all.doubtful = z.doubtful+1, all.doubtful+1
		case n.Report != nil:
			if reached++; p.Now.Sub(p.missed[name]) < p.doubtfulAfter()/2 {
				flaky++
			} else {
				delete(p.missed, name)
			}
		case p.index().plugins[name]:
			unreached, p.missed[name] = unreached+1, p.Now
		}
		zones[n.zone()] = z
	}
	var lost []string
	for name, z := range zones {
		if name != "" && z.doubtful == z.nodes {
			lost = append(lost, name)
		}
	}
	// A zone of one node is lost like any node.
	if len(lost) == 1 && len(zones) > 1 && zones[lost[0]].nodes > 1 {
		z := zones[lost[0]]
		p.lostZone, all.nodes, all.doubtful = lost[0], all.nodes-z.nodes, all.doubtful-z.doubtful
	}
	p.suspended, p.isolated = all.stale > 0 && 3*all.doubtful > all.nodes, unreached > reached
	// Until then, the unreached nodes may be dead ones whose Leases still look current.
	confirmed := p.isolated && p.lasted(p.doubtfulAfter(), fact{what: "isolated"})
	unreliable := unreached+flaky > reached-flaky
	lossy := unreliable && p.lasted(2*p.doubtfulAfter(), fact{what: "lossy"})
	p.connected = reached > 0 && !unreliable && p.lasted(p.doubtfulAfter(), fact{what: "connected"})
	p.handOver = (confirmed || lossy) && p.hasStandby()
	switch {
	case p.Self == nil:
	case p.suspended:
		p.do(Notify, p.Self, warning("FailoverSuspended", "more than a third of the nodes appear lost, which suggests "+
			"a network or control plane failure, so no pods are failed over and no replicas are replaced. "+
			"For each node that is permanently gone: kubectl delete node NAME"))
	case confirmed:
		p.do(Notify, p.Self, warning(ReasonIsolated, "most node plugins are running, but cannot be reached from "+
			"node %s, so this controller places and moves nothing. Check the network, and TCP port 9444", p.Self.Spec.NodeName))
	case p.lostZone != "" && zones[p.lostZone].stale > 0:
		p.do(Notify, p.Self, warning("ZoneLost", "all nodes of zone %s appear lost. Their pods are failed over, but their "+
			"replicas are not replaced. For each node that is permanently gone: kubectl delete node NAME", p.lostZone))
	}
	p.suspended = p.suspended || p.isolated
}

// hasStandby reports whether a controller on another node is ready.
func (p *pass) hasStandby() bool {
	return p.Self != nil && slices.ContainsFunc(p.OwnPods, func(pod *corev1.Pod) bool {
		return pod.Labels[labelName] == p.Self.Labels[labelName] && pod.Spec.NodeName != p.Self.Spec.NodeName && Ready(pod)
	})
}

// ShouldHandOver reports whether the last pass has found this controller isolated, and another one ready.
func (d *Decider) ShouldHandOver() bool { return d.handOver }

// Connected reports whether this controller has reliably reached the node plugins in its recent
// passes. A new Decider is neither connected nor isolated.
func (d *Decider) Connected() bool { return d.connected }

// awaitsZone reports whether a node's replicas are kept until its zone returns.
func (p *pass) awaitsZone(node string) bool {
	n := p.Nodes[node]
	return p.lostZone != "" && n.zone() == p.lostZone && !n.evacuating() && !n.tainted(corev1.TaintNodeOutOfService)
}

// lostNeighbors returns the nodes of the lost zone that the scheduler still uses, if a volume has a pod there.
func (p *pass) lostNeighbors(o *v1alpha1.VolumeObject) []string {
	inZone := func(node string) bool { return p.lostZone != "" && p.Nodes[node].zone() == p.lostZone }
	leaves := func(c v1alpha1.Client) bool { return inZone(c.Node) && p.suspect[c.Node] }
	if !leaves(v1alpha1.Client{Node: o.PodNode()}) && !slices.ContainsFunc(o.Status.Clients, leaves) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.index().nodes), func(node string) bool { return !inZone(node) || p.Nodes[node].Down() })
}
