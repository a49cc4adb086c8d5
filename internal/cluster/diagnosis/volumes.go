package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/sidecar/status"
)

// volume reports a volume's conditions that need attention, and risks of its placement.
func (e *examination) volume(o *v1alpha1.VolumeObject) {
	about, before := aboutVolume(o), len(e.findings)
	for _, c := range e.Conditions(o) {
		level := finding.Warns
		if c.Type == v1alpha1.ConditionReady && (c.Reason == rules.ReasonBlocked || !e.Unconfirmed(o)) {
			level = finding.Stops
		}
		if c.Message != "" {
			e.add(level, about, strings.TrimSuffix(c.Message, rules.SeeDoctor), e.fix(o, c))
		}
	}
	// Conditions lag by 15 s, so also report problems that are not yet in a condition.
	if len(e.findings) == before && o.Status.Phase == v1alpha1.VolumeReady {
		for _, d := range e.Diagnoses(o) {
			e.add(finding.Warns, about, d.String(), cmp.Or(d.Fix, replacedAutomatically))
		}
		for _, m := range o.Status.Members {
			if d := e.Obstructed(o, m); d.Cause != rules.CauseNone {
				e.add(finding.Warns, about, d.String(), d.Fix)
			}
		}
	}
	e.shared(o, about)
	e.placement(o, about)
}

// aboutVolume returns the subject of a finding about a volume.
func aboutVolume(o *v1alpha1.VolumeObject) string {
	about := "volume " + o.Namespace + "/" + o.Name
	if o.Spec.Claim != "" {
		about += " (claim " + o.Spec.Claim + ")"
	}
	return about
}

const replacedAutomatically = "the controller replaces the replica when another node can take it"

// fix returns the advice that resolves a condition.
func (e *examination) fix(o *v1alpha1.VolumeObject, c metav1.Condition) string {
	events := fmt.Sprintf("see its events: kubectl -n %s describe volumes.remora.dev %s", o.Namespace, o.Name)
	patch := fmt.Sprintf("kubectl -n %s patch volumes.remora.dev %s --type=merge -p ", o.Namespace, o.Name)
	switch c.Type {
	case v1alpha1.ConditionReady:
		if c.Reason == rules.ReasonBlocked {
			return e.BlockedFix(o)
		}
		return cmp.Or(e.QuorumFix(o), events)
	case v1alpha1.ConditionFreeSpace:
		return "to increase the size, if the class allows that: " + growSizeCommand(o)
	case v1alpha1.ConditionOrphaned:
		return "to keep the data: " + patch + `'{"spec":{"reclaim":"Retain"}}'`
	case v1alpha1.ConditionPlacement:
		return placementFix(c.Reason)
	case v1alpha1.ConditionOwnerHeard:
		return "check the power and the network of node " + o.Status.OwnerNode
	}
	switch c.Reason {
	case rules.ReasonStuck:
		return "see why: kubectl -n " + e.system + " logs -l app.kubernetes.io/name=remora-keeper --prefix; " + replacedAutomatically
	case rules.ReasonTooFew:
		return "add nodes, or lift the restrictions that exclude the other nodes, as named in the message"
	case rules.ReasonEvacuating:
		node := "NODE"
		if i := slices.IndexFunc(o.Status.Nodes, e.Evacuating); i >= 0 {
			node = o.Status.Nodes[i]
		}
		if e.Nodes[node].Removing() {
			return "an autoscaler has tainted " + node + " for removal; add a node if none can take the replica"
		}
		if node == o.PodNode() && e.Owner(o) != nil && !o.Status.Remote {
			return "move the pod: kubectl drain " + node + " --ignore-daemonsets --delete-emptydir-data; " +
				"or cancel: kubectl remora evacuate " + node + " --cancel"
		}
		return "add a node if none can take the replica, or cancel: kubectl remora evacuate " + node + " --cancel"
	case rules.ReasonDegraded:
		return e.degradedFix(o)
	}
	return events
}

func placementFix(reason string) string {
	const plan = "; to see the pending moves: kubectl remora rebalance --dry-run"
	switch reason {
	case rules.ReasonPoolCordoned:
		return "add nodes before you delete the cordoned ones, or uncordon them"
	case rules.ReasonOvercommitted:
		return fixOvercommitted
	case rules.ReasonZoneUnknown:
		return "label the node: kubectl label node NODE topology.kubernetes.io/zone=ZONE"
	case rules.ReasonZoneShared:
		return "add or repair a node in the other zone, if none can take the replica" + plan
	}
	return "add a node that suits the class, or move the pod if the replica is on its node" + plan
}

func growSizeCommand(o *v1alpha1.VolumeObject) string {
	if o.Spec.Claim == "" {
		return fmt.Sprintf("kubectl remora grow -n %s %s %s", o.Namespace, o.Name, v1alpha1.FormatSize(rules.LargerSize(o)))
	}
	if o.Namespace == v1alpha1.LocalBucketName && o.Spec.Claim == v1alpha1.LocalBucketName {
		// Helm owns this claim. After a patch, every upgrade would fail while trying to shrink it.
		return "helm upgrade RELEASE CHART -n NAMESPACE --reuse-values --set localBucket.size=" +
			v1alpha1.FormatSize(rules.LargerSize(o))
	}
	return fmt.Sprintf(`kubectl -n %s patch pvc %s -p '{"spec":{"resources":{"requests":{"storage":%q}}}}'`,
		o.Namespace, shell.Word(o.Spec.Claim), v1alpha1.FormatSize(rules.LargerSize(o)))
}

// degrades reports whether a member is one that the volume should keep, and is not healthy.
func (e *examination) degrades(o *v1alpha1.VolumeObject, m v1alpha1.Member) bool {
	r, report := e.Replica(o, m), e.Nodes[m.Node].Report
	faultyDisk := report != nil && report.Disk != "" && (report.Disk.Failed() || m.Node != o.Status.OwnerNode)
	healthy := m.Votes() && r.State == status.InSync && !r.Full && !faultyDisk
	return slices.Contains(o.Status.Nodes, m.Node) && !healthy
}

func (e *examination) degradedFix(o *v1alpha1.VolumeObject) string {
	fixes := rules.Fixes(e.Diagnoses(o))
	for _, m := range o.Status.Members {
		r, report := e.Replica(o, m), e.Nodes[m.Node].Report
		switch d := e.Obstructed(o, m); {
		case d.Cause != rules.CauseNone:
			fixes = append(fixes, d.Fix)
		case !e.degrades(o, m):
		case e.Drained(m.Node):
			fixes = append(fixes, "when its maintenance is over: kubectl uncordon "+m.Node)
		case report != nil && report.Disk != "":
			fixes = append(fixes, "repair the disk of node "+m.Node)
		case r.Full:
			fixes = append(fixes, "free space on the disk of node "+m.Node)
		case r.State == status.Syncing || r.State == status.Rebuilding:
			fixes = append(fixes, "the replica on "+m.Node+" catches up automatically while the volume has a quorum")
		}
	}
	return cmp.Or(strings.Join(fixes, "; "),
		fmt.Sprintf("no action is needed; to follow the recovery: kubectl remora status -n %s %s", o.Namespace, o.Name))
}

func (e *examination) placement(o *v1alpha1.VolumeObject, about string) {
	members := o.Status.Members
	on := func(kind func(map[string]string) bool) (nodes []string) {
		for _, m := range members {
			if node := e.Nodes[m.Node].Object; node != nil && kind(node.Labels) {
				nodes = append(nodes, m.Node)
			}
		}
		return nodes
	}
	switch onSpot := on(spot); {
	case len(members) == 1 && len(on(replacedByUpgrades))+len(onSpot) > 0:
		e.add(finding.Warns, about, "its only replica is in a node pool that deletes disks when it replaces nodes",
			GrowCommand(o))
	case len(members) == 1 && e.Nodes[members[0].Node].Cordoned():
		e.add(finding.Warns, about, "its only replica is on the cordoned node "+members[0].Node+
			", and is lost if that node is deleted", "uncordon the node after its maintenance, or add replicas: "+GrowCommand(o))
	case len(members) > 1 && 2*len(onSpot) > len(members):
		e.add(finding.Warns, about, "most of its replicas are on spot nodes, which can be reclaimed together and without a drain",
			"give class "+o.Spec.Class+" a nodeSelector for non-spot nodes, then run kubectl remora evacuate for each of: "+
				strings.Join(onSpot, ", "))
	}
}

func replacedByUpgrades(label map[string]string) bool {
	return label["cloud.google.com/gke-nodepool"]+label["eks.amazonaws.com/nodegroup"]+
		label["kubernetes.azure.com/agentpool"]+label["karpenter.sh/nodepool"] != ""
}

func spot(label map[string]string) bool {
	return label["cloud.google.com/gke-spot"] == "true" || label["cloud.google.com/gke-preemptible"] == "true" ||
		label["eks.amazonaws.com/capacityType"] == "SPOT" || label["karpenter.sh/capacity-type"] == "spot" ||
		label["kubernetes.azure.com/scalesetpriority"] == "spot"
}

// GrowCommand returns the instruction for giving a single-replica volume three replicas.
func GrowCommand(o *v1alpha1.VolumeObject) string {
	if rules.EngineLocal(o) {
		return "copy its files to a volume of the class replicated (engine local supports only one replica)"
	}
	return fmt.Sprintf(`kubectl -n %s patch volumes.remora.dev %s --type=merge -p '{"spec":{"replicas":3}}'`, o.Namespace, o.Name)
}

// shared reports a shared volume that has no owner, has lost clients, or can take no more clients.
func (e *examination) shared(o *v1alpha1.VolumeObject, about string) {
	clients := o.Status.Clients
	// Without a quorum, the finding about the condition Ready has the cause.
	if down := e.OwnerDown(o); down != nil && len(clients) > 0 && e.Majority(o) {
		e.add(finding.Stops, about, fmt.Sprintf("no keeper owns it, so its pods wait: %v", down),
			"another keeper normally takes over within seconds; otherwise see why: kubectl -n "+e.system+
				" logs -l app.kubernetes.io/name=remora-keeper --prefix")
	}
	if lost := slices.DeleteFunc(slices.Clone(clients), func(c v1alpha1.Client) bool { return !c.Lost }); len(lost) > 0 {
		e.add(finding.Warns, about, "the locks of its pods on lost nodes were released: "+ListClients(lost),
			"bring the nodes back, or delete the pods; a pod that held a lock must restart its application")
	}
	if len(clients) >= v1alpha1.MaxClients {
		e.add(finding.Warns, about, fmt.Sprintf("is mounted by %d pods, which is the limit, so no further pod can start", len(clients)),
			"run fewer pods, or divide them among several claims")
	}
}

// ListClients formats the clients of a shared volume.
func ListClients(clients []v1alpha1.Client) string {
	var all []string
	for _, c := range clients {
		text := c.Pod + " on " + c.Node
		if c.Lost {
			text += " (lost)"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}
