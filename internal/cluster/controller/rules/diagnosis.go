package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// Cause is why a replica does not serve its volume.
type Cause int

// The possible causes.
const (
	CauseNone         Cause = iota // the replica is running
	CauseGivenUp                   // the replica's disk was declared lost
	CauseNodeDeleted               // the Node object was deleted
	CauseNodeDown                  // Kubernetes has marked the node as not ready
	CausePluginSilent              // unknown state: the node plugin is down, but the replica may be running
	CauseDiskMissing               // the node is up, but the replica's directory is missing
	CauseFailed                    // the replica has stopped with an error
	CauseNoSidecar                 // the pod's sidecar should serve the replica but does not
	CauseNoKeeper                  // the node's keeper should serve the replica but does not
	CauseLinkFailed                // the replica is running, but its leader cannot reach it; see Obstructed
	CauseSlowDisk                  // the replica is running on a slow disk; see Obstructed
)

// Diagnosis describes a replica that does not serve its volume. Events, `kubectl remora status`,
// doctor and accept-loss all print these.
type Diagnosis struct {
	Node  string
	Cause Cause
	Text  string // completes "the replica on NODE ..."
	Fix   string // a remedy that loses no data
}

func (d Diagnosis) String() string { return "the replica on " + d.Node + " " + d.Text }

// Down reports whether Kubernetes considers the node unusable.
func (n Node) Down() bool {
	return n.Object == nil || n.tainted(corev1.TaintNodeUnreachable) || n.tainted(corev1.TaintNodeNotReady) ||
		n.tainted(corev1.TaintNodeOutOfService)
}

// Evacuating reports whether a node's replicas are being moved to other nodes.
func (s *State) Evacuating(node string) bool { return s.Nodes[node].evacuating() }

// System returns the namespace in which Remora is installed.
func (s *State) System() string {
	if len(s.Contacts) > 0 && s.Contacts[0].Namespace != "" {
		return s.Contacts[0].Namespace
	}
	return "remora-system"
}

// Owner returns the pod that uses a volume, or nil if it has ended.
func (s *State) Owner(o *v1alpha1.VolumeObject) *corev1.Pod { return s.index().pods[o.Status.OwnerUID] }

// Diagnose returns why a member is not running, and what to do about it.
func (s *State) Diagnose(o *v1alpha1.VolumeObject, m v1alpha1.Member) Diagnosis {
	n, r := s.Nodes[m.Node], s.Replica(o, m)
	found := func(cause Cause, text, fix string, args ...any) Diagnosis {
		return Diagnosis{Node: m.Node, Cause: cause, Text: text, Fix: fmt.Sprintf(fix, args...)}
	}
	if working(r) {
		return Diagnosis{Node: m.Node}
	}
	pods := func(verb, parts string) string {
		return fmt.Sprintf("kubectl -n %s %s pods -l 'app.kubernetes.io/name in (%s)' --field-selector spec.nodeName=%s",
			s.System(), verb, parts, m.Node)
	}
	switch {
	case m.Lost:
		return found(CauseGivenUp, "was declared lost", "")
	case n.Object == nil:
		return found(CauseNodeDeleted, "is on a node that was deleted",
			"if %s still has its disk, join it to the cluster again under the same name", m.Node)
	case n.Report == nil && n.Down():
		return found(CauseNodeDown, "is on a node that is not ready", "bring node %s back", m.Node)
	case n.Report == nil:
		return found(CausePluginSilent, "is in an unknown state, because the node plugin does not respond",
			"check the plugin on %s, and that its port %d is reachable: %s", m.Node, health.Port, pods("describe", "remora-node"))
	case r.State == status.Missing && health.DiskID(m.Disk) != "":
		if path := n.Report.DiskOf(m.Disk).Path; path != "" {
			return found(CauseDiskMissing, "is missing from the disk at "+path,
				"mount the original disk at %s on %s, then run: %s", path, m.Node, pods("delete", "remora-node,remora-keeper"))
		}
		return found(CauseDiskMissing, "is on a disk that is no longer listed",
			"mount the disk on %s, and add its path to the Helm value disks (or --disk) again", m.Node)
	case r.State == status.Missing:
		return found(CauseDiskMissing, "is missing from the node's disk, although the node is up",
			"mount the data disk of %s again (by default at /var/lib/remora), then run: %s", m.Node,
			pods("delete", "remora-node,remora-keeper"))
	case r.State != "":
		return found(CauseFailed, "has stopped with an error",
			"read the error in the ReplicaFailed event: kubectl -n %s describe volumes.remora.dev %s", o.Namespace, o.Name)
	case !new(o.Volume()).UsesReplicaGroup():
		return Diagnosis{Node: m.Node} // a single-replica volume is not served while it has no pod
	case m.Node == o.Status.OwnerNode && s.localOwner(o) != nil:
		return found(CauseNoSidecar, "is not served by the sidecar of pod "+o.Status.OwnerPod,
			"check the sidecar: kubectl -n %s describe pod %s", o.Namespace, o.Status.OwnerPod)
	}
	return found(CauseNoKeeper, "is not served by the node's keeper",
		"check the keeper on %s: %s", m.Node, pods("describe", "remora-keeper"))
}

// Diagnoses returns a Diagnosis for each voter that is not running.
func (s *State) Diagnoses(o *v1alpha1.VolumeObject) (all []Diagnosis) {
	for _, m := range o.Status.Members {
		if d := s.Diagnose(o, m); m.Votes() && d.Cause != CauseNone {
			all = append(all, d)
		}
	}
	return all
}

// quorumWith reports whether the voters that have one of the causes are a majority.
func (s *State) quorumWith(o *v1alpha1.VolumeObject, causes ...Cause) bool {
	voters, left := 0, 0
	for _, m := range o.Status.Members {
		if m.Votes() {
			voters++
			if slices.Contains(causes, s.Diagnose(o, m).Cause) {
				left++
			}
		}
	}
	return left > voters/2
}

// Unconfirmed reports whether a volume may be working although no quorum is reported, because
// enough replicas for a quorum are behind unresponsive node plugins.
func (s *State) Unconfirmed(o *v1alpha1.VolumeObject) bool {
	return slices.ContainsFunc(s.Diagnoses(o), func(d Diagnosis) bool { return d.Cause == CausePluginSilent }) &&
		s.quorumWith(o, CauseNone, CausePluginSilent)
}

// SeeDoctor is the suffix of the Ready condition's message. The fix itself is too long for a
// condition.
const SeeDoctor = ". For the fix, run kubectl remora doctor"

// noQuorum returns the Ready condition for a volume that has no quorum of in-sync replicas.
func (s *State) noQuorum(o *v1alpha1.VolumeObject) metav1.Condition {
	lines := []string{"no quorum of replicas is in sync, so writes are blocked"}
	if s.Unconfirmed(o) {
		lines[0] = "no quorum of replicas can be confirmed, and writes may be blocked"
	}
	for _, d := range s.Diagnoses(o) {
		lines = append(lines, d.String())
	}
	if s.quorumWith(o, CauseNone) {
		lines = append(lines, s.describeBlockages(o)...)
	}
	return fails(v1alpha1.ConditionReady, ReasonNoMajority, "%s", strings.Join(lines, "; ")+SeeDoctor)
}

// QuorumFix returns how to restore a volume's quorum. It suggests accept-loss only if no quorum is
// possible without replicas that were declared lost or whose nodes an administrator has deleted.
func (s *State) QuorumFix(o *v1alpha1.VolumeObject) string {
	fixes := Fixes(s.Diagnoses(o))
	_, err := s.Survivor(o)
	switch {
	case s.Unconfirmed(o):
	case len(o.Status.Members) > 1 && s.quorumWith(o, CauseNone):
		fixes = append(fixes, fmt.Sprintf("a majority of replicas is running: if they do not catch up, check that "+
			"they reach the keepers on TCP port %d (docs/operate/replication.md#network)", v1alpha1.PeerPort))
	case err == nil && !s.quorumWith(o, CauseNone, CausePluginSilent, CauseNoSidecar, CauseNoKeeper,
		CauseNodeDown, CauseDiskMissing, CauseFailed):
		fixes = append(fixes, fmt.Sprintf("if none of those disks can be recovered, this shows what would be lost: "+
			"kubectl remora accept-loss -n %s %s", o.Namespace, o.Name))
	case errors.Is(err, ErrOnlyIncomplete):
		fixes = append(fixes, "accept-loss cannot help: "+err.Error())
	case !s.quorumWith(o, CauseNone, CausePluginSilent, CauseNoSidecar, CauseNoKeeper):
		fixes = append(fixes, "if the disks are destroyed, see docs/operate/operations.md#recover-from-a-lost-quorum")
	}
	return strings.Join(fixes, "; ")
}

// Fixes returns the distinct fixes of some diagnoses.
func Fixes(all []Diagnosis) (fixes []string) {
	for _, d := range all {
		if d.Fix != "" && !slices.Contains(fixes, d.Fix) {
			fixes = append(fixes, d.Fix)
		}
	}
	return fixes
}
