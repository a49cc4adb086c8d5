package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// This file interprets what processes have measured of their own work: blocked writes, failed links and slow
// disks. A missing report is never evidence of any of them.

// ReasonBlocked is the reason of the condition Ready while writes make no progress although a quorum is in sync.
const ReasonBlocked = "Blocked"

// Blockage is a process in which a volume's writes make no progress.
type Blockage struct {
	health.Blocked
	Node string
	User *corev1.Pod // nil for a keeper
}

// Blockages returns where a volume's writes are blocked.
func (s *State) Blockages(o *v1alpha1.VolumeObject) []Blockage {
	all := s.blockagesOn(o, o.Status.OwnerNode)
	for _, c := range o.Status.Clients {
		if !slices.ContainsFunc(all, func(b Blockage) bool { return b.Node == c.Node }) {
			all = append(all, s.blockagesOn(o, c.Node)...)
		}
	}
	return all
}

func (s *State) blockagesOn(o *v1alpha1.VolumeObject, node string) (all []Blockage) {
	var reported []health.Blocked
	if n := s.Nodes[node]; n.Report != nil {
		reported = n.Report.Blocked
	} else if !n.Down() && s.index().plugins[node] { // otherwise its contact may be outdated
		reported = s.index().blocked[node]
	}
	for _, b := range reported {
		if pod := s.index().pods[b.Pod]; b.Volume == o.ID() && (b.Pod == "" || slices.Contains(s.Users(o), pod)) {
			all = append(all, Blockage{b, node, pod})
		}
	}
	return all
}

// describeBlockages returns one sentence for each of a volume's first few Blockages.
func (s *State) describeBlockages(o *v1alpha1.VolumeObject) (lines []string) {
	all := s.Blockages(o)
	for _, b := range all[:min(len(all), 4)] {
		who, why := "the keeper", ""
		if b.User != nil {
			who = "pod " + b.User.Name
		}
		if len(b.Unreachable) > 0 {
			why = ", because it cannot reach " + strings.Join(b.Unreachable, " and ")
		} else if s.slowDisk(o, b.Node) != nil {
			why = ", because that node's disk is slow"
		}
		lines = append(lines, fmt.Sprintf("the writes of %s on node %s are blocked%s", who, b.Node, why))
	}
	return lines
}

// BlockedFix returns how to resume the writes of a volume whose condition Ready has ReasonBlocked.
func (s *State) BlockedFix(o *v1alpha1.VolumeObject) string {
	var fixes []string
	for _, b := range s.Blockages(o) {
		fix := "check the load and the disks of " + strings.Join(o.Status.Nodes, ", ")
		switch {
		case len(b.CutOff) > 0:
			fix = linkFix(b.Node, strings.Join(b.CutOff, " and ")) + s.moveFix(b.User, " --force")
		case len(b.Unreachable) > 0:
			fix = "if a NetworkPolicy selects the pod, add " + health.EgressRule(s.System()) + "; otherwise " +
				linkFix(b.Node, strings.Join(b.Unreachable, " and "))
		case s.slowDisk(o, b.Node) != nil:
			fix = "repair the disk of node " + b.Node + s.moveFix(b.User, " --force")
		}
		if !slices.Contains(fixes, fix) {
			fixes = append(fixes, fix)
		}
	}
	return strings.Join(fixes, "; ")
}

func linkFix(from, to string) string {
	return fmt.Sprintf("repair the network from %s to %s: check routes, the MTU, and firewalls for TCP port %d, "+
		"in both directions", from, to, v1alpha1.PeerPort)
}

// moveFix completes a fix with the commands that move a pod, which may be nil.
func (s *State) moveFix(pod *corev1.Pod, flags string) string {
	if pod == nil {
		return ""
	}
	fix := fmt.Sprintf("kubectl cordon %s; kubectl -n %s delete pod %s%s", pod.Spec.NodeName, pod.Namespace, pod.Name, flags)
	if !isRecreated(pod) || !s.hasOtherNode(pod) {
		fix += "; then create it again, with a spec that allows another node"
	}
	return "; or move the pod: " + fix
}

// obstacles returns the node of a volume's leader, and what that leader has measured.
func (s *State) obstacles(o *v1alpha1.VolumeObject) (leader string, found health.Obstacles) {
	var term uint64
	for _, m := range o.Status.Members {
		if r := s.Replica(o, m); r.Leader == m.Replica && r.Term >= term {
			leader, term, found = m.Node, r.Term, *cmp.Or(r.Obstacles, &health.Obstacles{})
		}
	}
	return leader, found
}

// slowDisk returns the measurement of a volume's disk on a node if that disk is slow, or nil.
func (s *State) slowDisk(o *v1alpha1.VolumeObject, node string) *health.SlowDisk {
	_, found := s.obstacles(o)
	if i := slices.IndexFunc(found.Disks, func(d health.SlowDisk) bool { return d.Node == node }); i >= 0 {
		return &found.Disks[i]
	}
	return nil
}

// failedLink returns the leader's link to a node if it has failed, or nil.
func (s *State) failedLink(o *v1alpha1.VolumeObject, node string) (leader string, _ *health.FailedLink) {
	leader, found := s.obstacles(o)
	if i := slices.IndexFunc(found.Links, func(l health.FailedLink) bool { return l.Node == node }); i >= 0 {
		return leader, &found.Links[i]
	}
	return leader, nil
}

// Obstructed returns why a running replica does not keep up with its group. Its Cause is CauseNone if the
// leader has measured no reason.
func (s *State) Obstructed(o *v1alpha1.VolumeObject, m v1alpha1.Member) Diagnosis {
	d, r, disk := Diagnosis{Node: m.Node}, s.Replica(o, m), s.slowDisk(o, m.Node)
	switch leader, link := s.failedLink(o, m.Node); {
	case !working(r):
	case link != nil:
		d.Cause, d.Text, d.Fix = CauseLinkFailed, "cannot be reached from node "+leader, linkFix(leader, m.Node)
		if link.Inbound {
			d.Fix += " (messages from " + m.Node + " still arrive)"
		}
	case disk != nil:
		d.Cause, d.Text = CauseSlowDisk, "is on a disk that is far slower than the others"
		d.Fix = fmt.Sprintf("repair or relieve the disk of node %s, where a sync takes %.0f ms instead of %.1f",
			m.Node, disk.Latency.Seconds()*1000, disk.Others.Seconds()*1000)
		if m.Node == o.Status.OwnerNode {
			d.Fix += s.moveFix(s.localOwner(o), "")
		}
	}
	return d
}
