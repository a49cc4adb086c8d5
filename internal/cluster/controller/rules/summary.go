package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
)

const (
	// degradedGrace is how long a volume may be degraded before its status reports it, so that a
	// process restart causes no API server write.
	degradedGrace = 15 * time.Second
	// ownerGoneAfter is how long the summary still names a pod that has ended. The next pod usually
	// claims the volume sooner, which saves a write.
	ownerGoneAfter = 5 * time.Second
)

// ReasonNoMajority is the reason of the condition Ready while no quorum is in sync.
const ReasonNoMajority = "NoMajority"

// Reasons of the condition Copies.
const (
	ReasonInSync     = "InSync"
	ReasonStuck      = "Stuck"
	ReasonDegraded   = "Degraded"
	ReasonTooFew     = "TooFewNodes"
	ReasonCannot     = "CannotResize"
	ReasonEvacuating = "Evacuating"
)

// Copies returns a volume's in-sync and desired replica counts, such as "2/3".
func (s *State) Copies(o *v1alpha1.VolumeObject) string {
	if o.Spec.ReadOnly {
		return "0/0"
	}
	return fmt.Sprintf("%d/%d", s.replicasInSync(o), cmp.Or(o.Spec.Replicas, new(o.Volume()).DesiredReplicas()))
}

// ReplicaState returns the state of a member as users see it.
func (s *State) ReplicaState(o *v1alpha1.VolumeObject, m v1alpha1.Member) string {
	switch reported := s.Replica(o, m).State; {
	case m.Lost:
		return status.Lost
	case reported == "" && s.Diagnose(o, m).Cause == CausePluginSilent:
		return status.Unknown
	default:
		return cmp.Or(reported, status.Offline)
	}
}

// Verification returns the result of a request to compare a volume's replicas, if one of them reports it.
func (s *State) Verification(o *v1alpha1.VolumeObject, request string) (_ v1alpha1.Verification, verified bool) {
	for _, m := range o.Status.Members {
		if v := s.Replica(o, m).Verdict; v != nil && v.Request == request && request != "" {
			return v1alpha1.Verification(*v), true
		}
	}
	return v1alpha1.Verification{}, false
}

func (s *State) replicasInSync(o *v1alpha1.VolumeObject) (n int) {
	replicated := new(o.Volume()).UsesReplicaGroup()
	for _, m := range o.Status.Members {
		// A single-replica volume is not served while it has no pod, and its replica cannot fall
		// behind.
		r := s.Replica(o, m)
		if !m.Witness && s.inSync(o, m) || !replicated && s.Nodes[m.Node].Report != nil && (r.State == "" || working(r)) {
			n++
		}
	}
	return n
}

// summarizer derives the parts of a Volume's status that only describe it.
type summarizer struct{ *pass }

// summarize updates the conditions and other user-facing fields of a volume's status.
func (p *summarizer) summarize(o *v1alpha1.VolumeObject) (event Event) {
	st, v := &o.Status, o.Volume()
	ownerChanged := p.updateOwner(o)
	if v.Phase != v1alpha1.VolumeReady {
		// reconcileVolumes does not write a volume in this phase for a status change alone.
		if ownerChanged {
			p.do(Update, o, Event{})
		}
		return event
	}
	defer func() {
		if st.Copies != "" { // otherwise the volume has no conditions yet
			p.updateUsage(o)
		}
	}()
	if result, verified := p.Verification(o, o.Annotations[v1alpha1.AnnotationVerify]); verified {
		st.Verification = result
	}
	avoid := p.avoid(o)
	conditions := []metav1.Condition{p.readyCondition(o), p.copiesCondition(o), p.diskSpaceCondition(o), p.ownerNodeCondition(o)}
	ready := conditions[0].Status == metav1.ConditionTrue
	recovered := ready && apimeta.IsStatusConditionFalse(st.Conditions, v1alpha1.ConditionReady)
	bad := slices.ContainsFunc(conditions, func(c metav1.Condition) bool { return c.Status == metav1.ConditionFalse })
	if c, settled := p.placementCondition(o); settled {
		conditions = append(conditions, c)
	}
	// A process reports that it is blocked only after a grace period of its own.
	blocked := conditions[0].Reason == ReasonBlocked
	if !ready && !blocked && !p.lasted(degradedGrace, fact{what: "no majority", of: string(o.UID)}) {
		// Omit Ready for now. Every failover briefly loses quorum while a replica moves between
		// processes.
		conditions = conditions[1:]
	}
	urgent := recovered || blocked && !apimeta.IsStatusConditionFalse(st.Conditions, v1alpha1.ConditionReady) ||
		!slices.Equal(avoid, st.Avoid)
	if bad && !p.lasted(degradedGrace, fact{"unwell", string(o.UID), o.ResourceVersion}) && !urgent {
		return event
	}
	st.Avoid, st.Copies, st.ReplicaStates = avoid, p.Copies(o), make(map[string]string, len(st.Members))
	for _, m := range st.Members {
		st.ReplicaStates[m.Replica] = p.ReplicaState(o, m)
	}
	for _, c := range conditions {
		c.LastTransitionTime = metav1.NewTime(p.Now)
		if apimeta.SetStatusCondition(&st.Conditions, c) && c.Status == metav1.ConditionFalse {
			event = cmp.Or(event, warning(c.Reason, "%s", c.Message))
		}
	}
	st.Format = max(st.Format, p.formatOfAll(o))
	return event
}

// updateOwner makes the summary name the volume's pod for as long as it exists, and reports
// whether that changed the summary.
func (p *summarizer) updateOwner(o *v1alpha1.VolumeObject) (changed bool) {
	summary, before := &o.Status.Summary, o.Status.Summary
	if pod := p.Owner(o); pod != nil {
		summary.Pod, summary.Node = pod.Name, pod.Spec.NodeName
	} else if clients := o.Status.Clients; len(clients) > 0 && o.Shared() {
		if summary.Pod, summary.Node = clients[0].Pod, o.Status.OwnerNode; len(clients) > 1 {
			summary.Pod += fmt.Sprintf(",+%d", len(clients)-1)
		}
	} else if p.lasted(ownerGoneAfter, fact{"owner gone", string(o.UID), o.Status.OwnerUID}) {
		summary.Pod, summary.Node = "", ""
	}
	return *summary != before
}

// formatOfAll returns the newest format version that every member supports, or 0 if any member has
// not reported one.
func (p *summarizer) formatOfAll(o *v1alpha1.VolumeObject) (format int) {
	for i, m := range o.Status.Members {
		if reads := p.Replica(o, m).Format; i == 0 || reads < format {
			format = reads
		}
	}
	return format
}

// avoid returns the nodes that the volume's next pod must avoid. The scheduler treats a dead node
// as ready for much longer than the controller does.
func (p *summarizer) avoid(o *v1alpha1.VolumeObject) (nodes []string) {
	v := o.Volume()
	for _, node := range v.Nodes {
		if p.suspect[node] || !v.KeeperOwned() && p.failing(o, memberOn(&v, node)) != "" && p.Majority(o, node) {
			nodes = append(nodes, node)
		}
	}
	if node := o.PodNode(); v.Remote && p.suspect[node] && !slices.Contains(nodes, node) {
		nodes = append(nodes, node)
	}
	for _, node := range slices.Concat(p.pods.rescuedFrom(o), p.lostNeighbors(o)) {
		if !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func holds(kind, reason string) metav1.Condition {
	return metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: reason}
}

func fails(kind, reason, format string, args ...any) metav1.Condition {
	return metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// Conditions returns a volume's conditions, with Ready recomputed from the current health reports.
// The stored condition lags, and is not updated at all while no controller runs.
func (s *State) Conditions(o *v1alpha1.VolumeObject) []metav1.Condition {
	conditions := slices.Clone(o.Status.Conditions)
	if o.Status.Copies != "" {
		apimeta.SetStatusCondition(&conditions, s.readyCondition(o))
	}
	return conditions
}

func (s *State) readyCondition(o *v1alpha1.VolumeObject) metav1.Condition {
	if s.Majority(o) || !new(o.Volume()).UsesReplicaGroup() && s.replicasInSync(o) == 1 {
		if lines := s.describeBlockages(o); len(lines) > 0 {
			return fails(v1alpha1.ConditionReady, ReasonBlocked, "%s", strings.Join(lines, "; ")+SeeDoctor)
		}
		return holds(v1alpha1.ConditionReady, "Majority")
	}
	return s.noQuorum(o)
}

// lacksRunningMajority reports whether too few voters are running for any of them to get in sync.
func (s *State) lacksRunningMajority(o *v1alpha1.VolumeObject) bool {
	voters := slices.DeleteFunc(slices.Clone(o.Status.Members), func(m v1alpha1.Member) bool { return !m.Votes() })
	quorum := len(voters)/2 + 1
	return len(voters) > 1 && len(slices.DeleteFunc(voters, func(m v1alpha1.Member) bool { return !working(s.Replica(o, m)) })) < quorum
}

func (p *summarizer) copiesCondition(o *v1alpha1.VolumeObject) metav1.Condition {
	const kind = v1alpha1.ConditionCopies
	v := o.Volume()
	reason, lines := ReasonDegraded, []string(nil)
	for _, node := range v.Nodes {
		why, due := p.problem(o, node)
		switch inSync := p.inSync(o, memberOn(&v, node)); {
		case inSync && (why == "" || why == drainedText || why == cordonedText):
			continue
		case why == "" && p.lacksRunningMajority(o):
			why = "is waiting for a quorum"
		case why == "":
			why = "is catching up"
		case why == stuckText:
			reason = ReasonStuck
		case p.Nodes[node].evacuating():
			reason = ReasonEvacuating
		}
		if m := memberOn(&v, node); reason != ReasonEvacuating && m.Replica != "" && !p.Drained(node) && p.failing(o, m) == "" {
			why = cmp.Or(p.Diagnose(o, m).Text, p.Obstructed(o, m).Text, why)
			if leader, link := p.failedLink(o, node); link != nil && p.Diagnose(o, m).Cause == CausePluginSilent {
				why += ", and cannot be reached from node " + leader
			}
		}
		if due && node == v.OwnerNode && p.localOwner(o) != nil {
			why += ", and is not replaced while pod " + v.OwnerPod + " runs there"
		} else if due && p.awaitsZone(node) {
			why += ", and is not replaced while all of zone " + p.lostZone + " is lost, unless you delete the Node"
		} else if due {
			why += ", and is waiting for a replacement node (" + p.placer.otherNodes(o, kindOn(o, node)) + ")"
		}
		// Keep this wording: released versions of doctor search the message for "replica on NODE ".
		lines = append(lines, "the replica on "+node+" "+why)
	}
	switch want := o.Spec.Replicas; {
	case len(lines) > 0:
		return fails(kind, reason, "%s", strings.Join(lines, "; "))
	case want <= v.DesiredReplicas():
		return holds(kind, ReasonInSync)
	case p.cannotResize(o) != "":
		return fails(kind, ReasonCannot, "%d of %d replicas: %s", v.DesiredReplicas(), want, p.cannotResize(o))
	default:
		l := lineup{replicas: volume.Nodes(&v)}
		p.complete(&l, o)
		as, _ := l.lacking(o)
		return fails(kind, ReasonTooFew, "%d of %d replicas; more are added in pairs when nodes are available (%s)",
			v.DesiredReplicas(), want, p.placer.otherNodes(o, as))
	}
}

func (p *summarizer) diskSpaceCondition(o *v1alpha1.VolumeObject) metav1.Condition {
	var full []string
	voters, withSpace := 0, 0
	for _, m := range o.Status.Members {
		isFull := p.Replica(o, m).Full
		if isFull {
			full = append(full, m.Node)
		}
		if m.Votes() {
			voters++
			if !isFull {
				withSpace++
			}
		}
	}
	if len(full) == 0 {
		return holds(v1alpha1.ConditionRoom, "Room")
	}
	effect := "its replica receives no writes"
	if withSpace <= voters/2 || slices.Contains(full, o.Status.OwnerNode) {
		effect = "applications get ENOSPC"
	}
	return fails(v1alpha1.ConditionRoom, "DiskFull", "the disk of node %s is full, so %s: free space there, or add a node",
		strings.Join(full, " and of node "), effect)
}

func (p *summarizer) ownerNodeCondition(o *v1alpha1.VolumeObject) metav1.Condition {
	if node := o.Status.OwnerNode; p.suspect[node] {
		return fails(v1alpha1.ConditionOwnerHeard, "NodeSilent",
			"node %s is not renewing its Lease, and no keeper receives traffic from it", node)
	}
	return holds(v1alpha1.ConditionOwnerHeard, "Heard")
}
