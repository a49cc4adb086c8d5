// Package diagnosis finds the problems of a cluster's nodes, volumes and backups, each with a fix. `kubectl
// remora doctor` runs it for an administrator, and the controller for tenants. Package waiting explains the
// objects that wait.
package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
	"github.com/remora-storage/remora/webhook/spec"
)

type examination struct {
	*rules.State
	system   string
	findings []finding.Finding
}

func (e *examination) add(level finding.Level, about, text, fix string) {
	e.findings = append(e.findings, finding.Finding{Level: level, About: about, Text: text, Fix: fix})
}

// Cluster returns the findings for a cluster state. Its only I/O is through revision, which returns
// the update revision of a pod's StatefulSet.
func Cluster(s *rules.State, unreachable []corev1.Event, revision func(pod *corev1.Pod, set string) string) []finding.Finding {
	e := &examination{State: s, system: "remora-system"}
	controllers := map[string]bool{} // nodes with a ready controller pod
	for _, pod := range s.OwnPods {
		if e.system = pod.Namespace; ReadyController(pod) {
			controllers[pod.Spec.NodeName] = true
		}
	}
	if len(controllers) == 1 && len(s.Contacts) > 1 {
		e.add(finding.Warns, "controller", "runs on one node only: if that node is lost, failover of its pods takes minutes",
			"find out why no second controller pod runs on another node: kubectl -n "+e.system+
				" describe pods -l app.kubernetes.io/name=remora-controller")
	} else if len(controllers) == 0 {
		e.add(finding.Stops, "controller", "no controller pod is ready: new volumes wait, and pods on lost nodes do not fail over",
			"see why: kubectl -n "+e.system+" describe pods -l app.kubernetes.io/name=remora-controller")
	}
	for _, m := range s.Contacts {
		e.node(health.ParseContact(m.Name, m.Data))
	}
	for _, o := range s.Volumes {
		e.volume(o)
	}
	for _, pod := range s.Pods {
		e.pod(pod, unreachable, revision)
	}
	if len(e.findings) == 0 {
		keepers := 0
		for _, n := range s.Nodes {
			if n.Report != nil && n.Report.Keeper {
				keepers++
			}
		}
		e.add(finding.Fine, "copies", fmt.Sprintf("every volume has all its replicas; keepers respond on %d nodes", keepers), "")
	}
	e.downloads()
	e.coldData()
	e.bucketScrubs()
	e.diskTags()
	e.fullDisks()
	e.sidecarImages()
	return e.findings
}

// Tenants returns the findings of Cluster that concern the objects of tenants, and those about their backups.
// buckets holds the problem of each class's bucket.
func Tenants(s *rules.State, warnings []*corev1.Event, schedules []v1alpha1.SnapshotSchedule, buckets map[string]string) []finding.Finding {
	e := &examination{State: s, system: s.System()}
	var unreachable []corev1.Event
	for _, event := range warnings {
		if event.Reason == health.ReasonUnreachable {
			unreachable = append(unreachable, *event)
		}
	}
	for _, o := range s.Volumes {
		if e.volume(o); buckets[o.Spec.Class] != "" {
			// The error can name the objects of other tenants.
			e.add(finding.Warns, aboutVolume(o), "its snapshots fail, because the bucket of class "+o.Spec.Class+" is unusable",
				"ask an administrator to run kubectl remora doctor")
		}
	}
	for _, pod := range s.Pods {
		e.pod(pod, unreachable, func(*corev1.Pod, string) string { return "" })
	}
	e.downloads()
	e.coldData()
	e.bucketScrubs()
	return slices.Concat(e.findings, Throttling(s), Schedules(schedules), MissedSnapshots(s))
}

// Volume returns the findings about one volume's replicas and clients.
func Volume(s *rules.State, o *v1alpha1.VolumeObject) []finding.Finding {
	e := &examination{State: s, system: s.System()}
	e.volume(o)
	return e.findings
}

// Downloads returns the findings about lazy restores.
func Downloads(s *rules.State) []finding.Finding {
	e := &examination{State: s}
	e.downloads()
	return e.findings
}

func (e *examination) node(c health.Contact) {
	about := "node " + c.Node
	pods := fmt.Sprintf("kubectl -n %s get pods -o wide --field-selector spec.nodeName=%s", e.system, c.Node)
	switch n := e.Nodes[c.Node]; {
	case n.Object == nil:
		return
	case n.Report == nil && n.Down():
		e.add(finding.Warns, about, "is not ready", "bring it back; see why: kubectl describe node "+c.Node)
		return
	case n.Report == nil:
		e.add(finding.Warns, about, fmt.Sprintf("its node plugin is not responding on port %d", health.Port),
			"see why: "+pods+"; if the plugin is running, allow the API server to reach that port")
	case n.Report.Disk != "":
		e.add(finding.Warns, about, "its data disk is "+n.Report.Disk.Describe(),
			"repair the disk; its replicas are replaced after a minute if other nodes can take them")
	case !n.Report.Keeper:
		e.add(finding.Warns, about, "has no keeper, so it cannot hold replicas", "see why: "+pods)
	}
	e.disks(c.Node)
	const soon = 90 * 24 * time.Hour
	if roots, err := identity.ParseRoots(c.Authority, c.Node); err == nil && roots[0].NotAfter.Sub(e.Now) < soon {
		e.add(finding.Warns, about, "its certificate authority expires on "+roots[0].NotAfter.Format(time.DateOnly),
			fmt.Sprintf("restart the node plugin to renew it: kubectl -n %s delete pod %s", e.system, c.Pod))
	}
}

func (e *examination) pod(pod *corev1.Pod, unreachable []corev1.Event, revision func(*corev1.Pod, string) string) {
	about := "pod " + pod.Namespace + "/" + pod.Name
	// An event can outlive its cause, so check that the pod is still cut off. A NetworkPolicy is a
	// plausible cause only if a keeper is running, and the pod's node reaches it.
	cutOff := func(o *v1alpha1.VolumeObject) bool {
		byNode := func(node string) bool {
			return slices.ContainsFunc(e.Blockages(o), func(b rules.Blockage) bool {
				return b.User == pod && slices.Contains(b.CutOff, node)
			})
		}
		hasKeeper := func(node string) bool {
			stopped := func(d rules.Diagnosis) bool { return d.Node == node }
			report := e.Nodes[node].Report
			return node != o.Status.OwnerNode && report != nil && report.Keeper &&
				!slices.ContainsFunc(e.Diagnoses(o), stopped) && !byNode(node)
		}
		hasLeader := func(m v1alpha1.Member) bool {
			r := e.Replica(o, m)
			return m.Node == o.Status.OwnerNode && r.State == status.InSync && r.Leader != ""
		}
		return o.Status.OwnerUID == string(pod.UID) && !o.Status.Remote && !e.Settled(o) && slices.ContainsFunc(o.Status.Nodes, hasKeeper) &&
			!slices.ContainsFunc(o.Status.Members, hasLeader)
	}
	if slices.ContainsFunc(unreachable, func(event corev1.Event) bool { return event.InvolvedObject.UID == pod.UID }) &&
		slices.ContainsFunc(e.Volumes, cutOff) {
		e.add(finding.Stops, about, "its sidecar cannot reach any keeper",
			"if a NetworkPolicy selects the pod: kubectl -n "+pod.Namespace+" edit networkpolicy, and add "+health.EgressRule(e.system))
	}
	set := metav1.GetControllerOf(pod)
	if set == nil || set.Kind != "StatefulSet" || rules.Ready(pod) || pod.DeletionTimestamp != nil {
		return
	}
	if newest := revision(pod, set.Name); newest != "" && newest != pod.Labels["controller-revision-hash"] {
		e.add(finding.Warns, about, "is not ready, and its StatefulSet will not update it to the new template until it is",
			fmt.Sprintf("kubectl -n %s delete pod %s", pod.Namespace, pod.Name))
	}
}

const fixOvercommitted = "add disks or nodes, or raise the Helm value overcommit if the volumes stay mostly empty " +
	"(docs/operate/disks.md#overcommit)"

// disks reports the disks of a node that get no new replicas, other than a faulty data directory.
func (e *examination) disks(node string) {
	if e.Nodes[node].Report == nil {
		return
	}
	for _, d := range e.Nodes[node].Report.Disks {
		if d.Volatile {
			e.add(finding.Warns, "node "+node, "it gets no new replicas, because "+d.Path+" is "+health.WhyVolatile,
				"mount a disk there, and delete the node's remora-node and remora-keeper pods")
		}
		if d.Overcommitted() {
			e.add(finding.Warns, "node "+node, fmt.Sprintf("its disk %s gets no new volumes, because its replicas may grow "+
				"to %s, and its capacity is %s", d.Path, status.FormatBytes(uint64(d.Committed)), status.FormatBytes(uint64(d.Capacity))),
				fixOvercommitted)
		}
		if d.ID != "" && d.Fault != "" {
			e.add(finding.Warns, "node "+node, "its disk "+d.Path+" is "+d.Fault.Describe(),
				"mount a healthy, separate file system there; see docs/operate/disks.md")
		}
	}
}

// diskTags reports the classes whose tags select no usable disk.
func (e *examination) diskTags() {
	nodes := slices.Collect(maps.Values(e.Nodes))
	for _, class := range slices.Sorted(maps.Keys(e.Classes)) {
		tags := e.Classes[class].DiskTags
		suitable := func(n rules.Node) bool { return n.Report != nil && len(n.UsableDisks(tags)) > 0 }
		if len(tags) > 0 && !slices.ContainsFunc(nodes, suitable) {
			e.add(finding.Warns, "class "+class, fmt.Sprintf("no node has a usable disk with the tags %v", tags),
				"correct diskTags in the class, or add the tags to the Helm value disks; see docs/operate/disks.md")
		}
	}
}

// fullDisks reports the disks that are under pressure and hold replicas.
func (e *examination) fullDisks() {
	for _, u := range e.DiskUsages() {
		if u.Percent(0) > placement.FullPercent && u.Report.Committed > 0 {
			e.add(finding.Warns, "node "+u.Node, fmt.Sprintf("its disk %s is %.0f%% full", u.Report.Path, u.Percent(0)),
				"free space there, or add a node; to see the pending moves: kubectl remora rebalance --dry-run")
		}
	}
}

// sidecarImages counts the sidecars that have another image than the controller, as during an upgrade.
func (e *examination) sidecarImages() {
	i := slices.IndexFunc(e.OwnPods, ReadyController)
	if i < 0 {
		return
	}
	pods := map[string][]string{} // by image
	for _, pod := range e.Pods {
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if c := spec.SidecarOf(pod); c != nil && !ended && !slices.ContainsFunc(e.OwnPods[i].Spec.Containers,
			func(own corev1.Container) bool { return own.Image == c.Image }) {
			pods[c.Image] = append(pods[c.Image], pod.Namespace+"/"+pod.Name)
		}
	}
	for _, image := range slices.Sorted(maps.Keys(pods)) {
		e.add(finding.Fine, "sidecars", fmt.Sprintf("%d pod(s), such as %s, run %s instead of the controller's image",
			len(pods[image]), slices.Min(pods[image]), image), "")
	}
}

// ReadyController reports whether a pod is a controller that is ready.
func ReadyController(pod *corev1.Pod) bool {
	return pod.Labels["app.kubernetes.io/name"] == "remora-controller" && rules.Ready(pod)
}
