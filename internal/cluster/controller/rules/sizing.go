package rules

import (
	"cmp"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

// lineup is the nodes that a volume's members are meant to have.
type lineup struct {
	replicas []string
	witness  string
}

// nodes returns the nodes of the replicas, followed by that of the witness.
func (l lineup) nodes() []string {
	return append(slices.Clone(l.replicas), strings.Fields(l.witness)...)
}

// complete adds the members that a volume's spec requires to a lineup, as far as nodes other than
// those in not can take them. A witness with its own selector has fewer choices, and goes first.
func (p *pass) complete(l *lineup, o *v1alpha1.VolumeObject, not ...string) {
	addWitness := func() {
		if o.Spec.Witness && l.witness == "" {
			l.witness = cmp.Or(p.placer.choose(o, asWitness, l.nodes(), 1, not...)...)
		}
	}
	if len(p.Classes[o.Spec.Class].WitnessNodeSelector) > 0 {
		addWitness()
	}
	l.replicas = append(l.replicas, p.placer.choose(o, asReplica, l.nodes(), o.Spec.Replicas-len(l.replicas), not...)...)
	addWitness()
}

// lacking returns the kind and the number of the members that a lineup lacks. Replicas come first.
func (l lineup) lacking(o *v1alpha1.VolumeObject) (kind, int) {
	if n := o.Spec.Replicas - len(l.replicas); n > 0 || !o.Spec.Witness || l.witness != "" {
		return asReplica, max(n, 0)
	}
	return asWitness, 1
}

// place chooses the nodes for a new volume, and replaces nodes that do not join in time.
func (p *pass) place(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	if v.OwnerNode == "" { // the volume of a claim waits for its first pod
		return Event{}
	}
	waited := p.lasted(joinTimeout, fact{"pending", string(o.UID), v.Generation})
	l, absent := lineup{replicas: []string{v.OwnerNode}}, []string(nil)
	for _, node := range v.Nodes {
		switch {
		case node == v.OwnerNode:
		case !volume.HasMember(v, node):
			absent = append(absent, node)
		case node == v.Witness && o.Spec.Witness:
			l.witness = node
		case len(l.replicas) < o.Spec.Replicas:
			l.replicas = append(l.replicas, node)
		}
	}
	if len(v.Nodes) > 0 && (!waited || len(absent) == 0) {
		return Event{}
	}
	p.complete(&l, o, absent...)
	// Until goneAfter, nodes that have not joined stay eligible: a busy keeper is better than none.
	if !p.lasted(goneAfter, fact{"pending", string(o.UID), v.Generation}) {
		p.complete(&l, o)
	}
	switch as, lacking := l.lacking(o); {
	case lacking == 0:
		if slices.ContainsFunc(l.nodes(), func(node string) bool { return !slices.Contains(v.Nodes, node) }) {
			volume.Place(v, l.nodes(), o.Spec.Witness)
		}
		return Event{}
	case !waited && strings.Contains(p.placer.otherNodes(o, as), noKeeper): // a keeper may still be starting
		return Event{}
	case strings.Contains(p.placer.otherNodes(o, as), overcommitted):
		p.guards.requestGrowth(o, l)
		return warning("TooFewNodes", "too few nodes can promise %s for the volume's %d replicas (%s), so the pod cannot start; "+
			"fix: request less, add disks or nodes, or raise the Helm value overcommit",
			v1alpha1.FormatSize(reservation(o, asReplica)), o.Spec.Replicas, p.placer.otherNodes(o, as))
	case o.Spec.Witness:
		p.guards.requestGrowth(o, l)
		return warning("TooFewNodes", "two replicas and a witness need three nodes (%s), so the pod cannot start; "+
			"add a node, or use the class replicated, which can start with one replica", p.placer.otherNodes(o, as))
	}
	volume.Place(v, l.replicas[:odd(len(l.replicas))], false)
	return warning("TooFewNodes", "the volume starts with %d of %d replicas; the rest are added when nodes are available",
		v.Replicas, o.Spec.Replicas)
}

// odd rounds n down to an odd number. An even number of replicas tolerates no more failures than
// one replica fewer.
func odd(n int) int { return n - 1 + n%2 }

// resize adds or removes members to match spec.replicas and spec.witness.
func (p *pass) resize(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) Event {
	have, want := v.DesiredReplicas(), o.Spec.Replicas
	if want > 0 && have > 1 && o.Spec.Witness != (v.Witness != "") {
		want = 1 // a witness comes and goes only with the second replica
	}
	if want == 0 || want == have || p.cannotResize(o) != "" {
		return Event{}
	}
	if want > have && !p.grow(o, v) ||
		want < have && volume.Shrink(v, want, func(replica string) bool { return p.inSync(o, *v.Member(replica)) }) != nil {
		return Event{}
	}
	return normal("Resized",
		"scaling from %d to %d replicas, on nodes %s", have, v.DesiredReplicas(), strings.Join(v.Nodes, ", "))
}

// grow adds members in pairs, and reports whether it has added any.
func (p *pass) grow(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) bool {
	have, l := v.DesiredReplicas(), lineup{replicas: volume.Nodes(v)}
	p.complete(&l, o)
	p.guards.requestGrowth(o, l)
	// The replicas of a lazy restore vote without a rebuild, and its pod waits for them.
	urgent := have == 1 && needs.ReadsSource(o)
	switch more := l.nodes()[have:max(have, odd(len(l.nodes())))]; {
	case len(more) == 0 || !urgent && slices.ContainsFunc(more, p.busy):
		return false
	case !o.Spec.Witness:
		volume.Grow(v, more)
	case len(v.Members) > 1: // the members of an earlier size are still leaving
		return false
	default:
		volume.GrowWithWitness(v, l.replicas[1], l.witness)
	}
	return true
}

// cannotResize returns why a volume's replica count cannot change even if nodes are available, or
// "" if it can.
func (p *pass) cannotResize(o *v1alpha1.VolumeObject) string {
	v, pod := o.Volume(), p.localOwner(o)
	switch err := volume.CheckResize(&v); {
	case err != nil:
		return err.Error()
	case v.UsesReplicaGroup():
		return ""
	case strings.HasPrefix(v.Members[0].Disk, "local-"):
		return "engine local supports only one replica; copy the files to a volume of the class replicated"
	case p.Nodes[v.Members[0].Node].Report == nil:
		return "the node plugin on the replica's node is not responding"
	// A sidecar that restores lazily supports replication, and its first report may take seconds.
	case pod != nil && !working(p.Replica(o, v.Members[0])) && !needs.ReadsSource(o):
		return "the sidecar is not running, or is too old to support replication; restart the pod"
	}
	return ""
}
