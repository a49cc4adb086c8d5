package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook"
)

// A rescue moves a pod from a node that is alive, but on which its volume cannot work. It is the last remedy,
// after the replicas have tried other leaders and owners (docs/decisions/0072).

const (
	// rescueAfter is by how much the time with evidence against a node must exceed the time without. A link that
	// loses many packets works now and then.
	rescueAfter = 20 * time.Second
	// avoidFor is how long the next pod avoids the node. The evidence ends with the old pod.
	avoidFor = 2 * time.Minute
	// diskRescueEvery limits the rescues of a volume from slow disks, in case the pod's own load is the cause.
	diskRescueEvery = time.Hour
)

// placeOf is a volume on a node.
type placeOf struct {
	volume types.UID
	node   string
}

// rescue is the removal of a pod from a place.
type rescue struct {
	pod types.UID
	at  time.Time // when the pod was last seen there
}

// evidence is the balance against a pod's node, as of the last pass that found it unfit.
type evidence struct {
	balance time.Duration
	at      time.Time
}

// addEvidence records that a pod's node is unfit in this pass, and returns the new balance.
func (p *podRules) addEvidence(pod *corev1.Pod) time.Duration {
	e, known := p.evidence[pod.UID]
	if elapsed := p.Now.Sub(e.at); known && e.at.Equal(p.lastPass) {
		e.balance += elapsed
	} else {
		e.balance = max(e.balance-elapsed, 0)
	}
	p.evidence[pod.UID] = evidence{min(e.balance, rescueAfter), p.Now}
	return e.balance
}

// unfit returns why a pod's volume would work on another node but does not on this one, or "". blocked means
// that the pod could not finish its writes if it were given time.
func (p *podRules) unfit(pod *corev1.Pod, o *v1alpha1.VolumeObject) (why string, blocked bool) {
	node, local := pod.Spec.NodeName, p.localOwner(o) == pod || !o.KeeperOwned() && IsGuest(o, pod)
	_, link := p.failedLink(o, node)
	_, found := p.obstacles(o)
	impaired := []string{node}
	for _, l := range found.Links {
		impaired = append(impaired, l.Node)
	}
	if !p.Majority(o, impaired...) { // the other nodes are no better
		return "", false
	}
	for _, b := range p.blockagesOn(o, node) {
		if b.User != pod && (b.User == nil || !IsGuest(o, pod)) {
			continue
		}
		reachable := func(m v1alpha1.Member) bool {
			return p.inSync(o, m) && !slices.Contains(b.CutOff, m.Node) && (local && m.Node != node || !local && !m.Witness)
		}
		// Both ends must report the failure, and no cheaper remedy may remain.
		if blocked = true; len(b.CutOff) > 0 && !slices.ContainsFunc(o.Status.Members, reachable) && (link != nil || !local) {
			return "the node cannot reach " + strings.Join(b.CutOff, " and "), true
		}
	}
	switch m, disk := memberOn(new(o.Volume()), node), p.slowDisk(o, node); {
	case !local:
	case disk != nil && disk.Failed && !p.rescuedBefore(pod, o):
		return "its disk is far slower than those of the other replicas", blocked
	case p.faultUnder(m) == health.DiskSlow && !working(p.Replica(o, m)) && link != nil && !p.rescuedBefore(pod, o):
		return "its disk is hung", true
	}
	return "", false
}

// rescuedBefore reports whether an earlier pod of a volume was rescued within diskRescueEvery.
func (p *podRules) rescuedBefore(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	for place, r := range p.rescues {
		if place.volume == o.UID && (place.node != pod.Spec.NodeName || p.Now.Sub(r.at) >= avoidFor) {
			return true
		}
	}
	return false
}

// rescuedFrom returns the nodes that a volume's pods are leaving, or have just left.
func (p *podRules) rescuedFrom(o *v1alpha1.VolumeObject) (nodes []string) {
	for place, r := range p.rescues {
		if place.volume == o.UID && p.Now.Sub(r.at) < avoidFor {
			nodes = append(nodes, place.node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// reviewRescues prolongs the rescues whose pods are terminating, and forgets those that were canceled or are old.
func (p *podRules) reviewRescues() {
	maps.DeleteFunc(p.evidence, func(_ types.UID, e evidence) bool { return p.lastPass.Sub(e.at) > e.balance })
	for place, r := range p.rescues {
		switch pod := p.index().pods[string(r.pod)]; {
		case pod != nil && pod.DeletionTimestamp != nil:
			p.rescues[place] = rescue{r.pod, p.Now}
		case pod != nil && p.Now.Sub(r.at) >= rescueAfter, p.Now.Sub(r.at) >= diskRescueEvery:
			delete(p.rescues, place)
		}
	}
}

// hasOtherNode reports whether a responsive node other than its own accepts a pod.
func (s *State) hasOtherNode(pod *corev1.Pod) bool {
	return slices.ContainsFunc(s.index().nodes, func(name string) bool {
		return name != pod.Spec.NodeName && s.Nodes[name].Report != nil && webhook.MayRunOn(pod, s.Nodes[name].Object)
	})
}

// rescuePod deletes a pod whose node is unfit for one of its volumes, and reports whether that is the case.
func (p *podRules) rescuePod(pod *corev1.Pod, volumes []*v1alpha1.VolumeObject) bool {
	for _, o := range volumes {
		why, blocked := p.unfit(pod, o)
		if why == "" || p.suspended {
			continue
		}
		if p.addEvidence(pod) < rescueAfter {
			return true
		}
		place := placeOf{o.UID, pod.Spec.NodeName}
		why = fmt.Sprintf("Volume %s does not work on node %s: %s", o.Name, place.node, why)
		if p.rescues[place].pod == pod.UID && pod.DeletionTimestamp != nil {
			delete(p.deleted, nameOf(pod)) // forcing its deletion is no second move
		}
		obstacle := p.immovable(pod, volumes)
		if obstacle == "" && !p.hasOtherNode(pod) {
			obstacle = "no other node accepts it"
		}
		if obstacle != "" {
			p.do(Notify, pod, warning("PodNotMoved", "%s. The pod stays, because %s%s", why, obstacle, SeeDoctor))
			return true
		}
		switch p.rescues[place] = (rescue{pod.UID, p.Now}); {
		case !slices.Contains(o.Status.Avoid, place.node): // the next pod could return here
		case blocked:
			p.do(ForceDelete, pod, warning("PodFailedOver", "%s. The pod was force-deleted; its replacement "+
				"will find all synced data on another node", why))
		case pod.DeletionTimestamp == nil:
			p.do(Delete, pod, warning("PodMoved", "%s; deleted the pod so that it is rescheduled", why))
		}
		return true
	}
	return false
}
