package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

// Examine returns the problems that put replicas or snapshots at risk, and the pods and deletions that
// wait for Remora, each with a fix. Without a controller, as in privileged mode or after an uninstall,
// it returns only the latter.
func (c *Cluster) Examine(ctx context.Context) []doctor.Finding {
	system, err := c.system(ctx)
	installed := !errors.Is(err, errNoController)
	if installed && err != nil {
		return unreadable("copies", err)
	}
	from := &pager{Reader: c.Objects, system: cmp.Or(system, "remora-system")}
	s, err := c.readState(ctx, from)
	if err != nil {
		return unreadable("copies", err)
	}
	if !installed {
		return examineWaiting(ctx, from, s)
	}
	// examineWaiting links the claims that examineMachines needs.
	findings := slices.Concat(c.examineData(ctx, s), examineCoverage(ctx, from, s), examineWaiting(ctx, from, s),
		examineMachines(ctx, c.Objects, s), c.examineMigrations(ctx))
	served, err := c.pods.Discovery().ServerGroups()
	if err != nil {
		return append(findings, unreadable("group snapshots", err)...)
	}
	return append(findings, examineGroupAPI(served)...)
}

func unreadable(about string, err error) []doctor.Finding {
	fix := "check the API server (kubectl get --raw /readyz), and run the check again"
	if apierrors.IsForbidden(err) {
		fix = "use an administrator's kubeconfig"
	}
	return []doctor.Finding{{Level: doctor.Warns, About: about, Text: "cannot be checked: " + err.Error(), Fix: fix}}
}

func examineWaiting(ctx context.Context, from *pager, s *rules.State) []doctor.Finding {
	const about = "pods and deletions"
	objects, err := readWaiting(ctx, from, s)
	if err != nil {
		return unreadable(about, err)
	}
	if findings := waiting.Diagnose(objects); len(findings) > 0 {
		return findings
	}
	text := fmt.Sprintf("none has waited for Remora for %v or more", waiting.Grace)
	return []doctor.Finding{{Level: doctor.Fine, About: about, Text: text}}
}

// examineData returns the findings about replicas, buckets and keys.
func (c *Cluster) examineData(ctx context.Context, s *rules.State) []doctor.Finding {
	var events corev1.EventList
	if err := c.Objects.List(ctx, &events, client.MatchingFields{"reason": health.ReasonUnreachable}); err != nil {
		return unreadable("copies", err)
	}
	copies := examine(s, events.Items, func(pod *corev1.Pod, set string) string {
		found, err := c.pods.AppsV1().StatefulSets(pod.Namespace).Get(ctx, set, metav1.GetOptions{})
		if err != nil || !rollsOut(found, pod) {
			return ""
		}
		return found.Status.UpdateRevision
	})
	return slices.Concat(copies, c.strandedFindings(ctx, s), examineClients(ctx, s, c.ownerError),
		examineBuckets(c.bucketProblems(ctx)), examineBucketMoves(s),
		c.examineProtection(ctx), examineLocalBucket(s), c.examineKeyService(ctx, s), examineThrottling(s))
}

// rollsOut reports whether a StatefulSet replaces a pod by itself when its template changes.
func rollsOut(set *appsv1.StatefulSet, pod *corev1.Pod) bool {
	strategy := set.Spec.UpdateStrategy
	if r := strategy.RollingUpdate; r != nil && r.Partition != nil {
		ordinal, err := strconv.Atoi(pod.Labels[appsv1.PodIndexLabel])
		return err != nil || ordinal >= int(*r.Partition)
	}
	return strategy.Type != appsv1.OnDeleteStatefulSetStrategyType
}

type examination struct {
	*rules.State
	system   string
	findings []doctor.Finding
}

func (e *examination) add(level doctor.Level, about, text, fix string) {
	e.findings = append(e.findings, doctor.Finding{Level: level, About: about, Text: text, Fix: fix})
}

// examine returns the findings for a cluster state. Its only I/O is through revision, which returns
// the update revision of a pod's StatefulSet.
func examine(s *rules.State, unreachable []corev1.Event, revision func(pod *corev1.Pod, set string) string) []doctor.Finding {
	e := &examination{State: s, system: "remora-system"}
	controllers := map[string]bool{} // nodes with a ready controller pod
	for _, pod := range s.OwnPods {
		if e.system = pod.Namespace; ReadyController(pod) {
			controllers[pod.Spec.NodeName] = true
		}
	}
	if len(controllers) == 1 && len(s.Contacts) > 1 {
		e.add(doctor.Warns, "controller", "runs on one node only: if that node is lost, failover of its pods takes minutes",
			"find out why no second controller pod runs on another node: kubectl -n "+e.system+
				" describe pods -l app.kubernetes.io/name=remora-controller")
	} else if len(controllers) == 0 {
		e.add(doctor.Stops, "controller", "no controller pod is ready: new volumes wait, and pods on lost nodes do not fail over",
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
		e.add(doctor.Fine, "copies", fmt.Sprintf("every volume has all its replicas; keepers respond on %d nodes", keepers), "")
	}
	e.downloads()
	e.coldData()
	e.bucketScrubs()
	e.diskTags()
	e.fullDisks()
	return e.findings
}

func (e *examination) node(c health.Contact) {
	about := "node " + c.Node
	pods := fmt.Sprintf("kubectl -n %s get pods -o wide --field-selector spec.nodeName=%s", e.system, c.Node)
	switch n := e.Nodes[c.Node]; {
	case n.Object == nil:
		return
	case n.Report == nil && n.Down():
		e.add(doctor.Warns, about, "is not ready", "bring it back; see why: kubectl describe node "+c.Node)
		return
	case n.Report == nil:
		e.add(doctor.Warns, about, fmt.Sprintf("its node plugin is not responding on port %d", health.Port),
			"see why: "+pods+"; if the plugin is running, allow the API server to reach that port")
	case n.Report.Disk != "":
		e.add(doctor.Warns, about, "its data disk is "+n.Report.Disk.Describe(),
			"repair the disk; its replicas are replaced after a minute if other nodes can take them")
	case !n.Report.Keeper:
		e.add(doctor.Warns, about, "has no keeper, so it cannot hold replicas", "see why: "+pods)
	}
	e.disks(c.Node)
	const soon = 90 * 24 * time.Hour
	if roots, err := identity.ParseRoots(c.Authority, c.Node); err == nil && roots[0].NotAfter.Sub(e.Now) < soon {
		e.add(doctor.Warns, about, "its certificate authority expires on "+roots[0].NotAfter.Format(time.DateOnly),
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
		e.add(doctor.Stops, about, "its sidecar cannot reach any keeper",
			"if a NetworkPolicy selects the pod: kubectl -n "+pod.Namespace+" edit networkpolicy, and add "+health.EgressRule(e.system))
	}
	set := metav1.GetControllerOf(pod)
	if set == nil || set.Kind != "StatefulSet" || rules.Ready(pod) || pod.DeletionTimestamp != nil {
		return
	}
	if newest := revision(pod, set.Name); newest != "" && newest != pod.Labels["controller-revision-hash"] {
		e.add(doctor.Warns, about, "is not ready, and its StatefulSet will not update it to the new template until it is",
			fmt.Sprintf("kubectl -n %s delete pod %s", pod.Namespace, pod.Name))
	}
}

// disks reports the faults of a node's disks other than its data directory.
func (e *examination) disks(node string) {
	if e.Nodes[node].Report == nil {
		return
	}
	for _, d := range e.Nodes[node].Report.Disks {
		if d.Volatile {
			e.add(doctor.Warns, "node "+node, "it gets no new replicas, because "+d.Path+" is "+health.WhyVolatile,
				"mount a disk there, and delete the node's remora-node and remora-keeper pods")
		}
		if d.ID != "" && d.Fault != "" {
			e.add(doctor.Warns, "node "+node, "its disk "+d.Path+" is "+d.Fault.Describe(),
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
			e.add(doctor.Warns, "class "+class, fmt.Sprintf("no node has a usable disk with the tags %v", tags),
				"correct diskTags in the class, or add the tags to the Helm value disks; see docs/operate/disks.md")
		}
	}
}

// fullDisks reports the disks that are under pressure and hold replicas.
func (e *examination) fullDisks() {
	for _, u := range e.DiskUsages() {
		if u.Percent(0) > placement.FullPercent && u.Report.Committed > 0 {
			e.add(doctor.Warns, "node "+u.Node, fmt.Sprintf("its disk %s is %.0f%% full", u.Report.Path, u.Percent(0)),
				"free space there, or add a node; to see the pending moves: kubectl remora rebalance --dry-run")
		}
	}
}

// ReadyController reports whether a pod is a controller that is ready.
func ReadyController(pod *corev1.Pod) bool {
	return pod.Labels["app.kubernetes.io/name"] == "remora-controller" && rules.Ready(pod)
}
