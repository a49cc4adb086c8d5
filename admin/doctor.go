package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/controller/rules"
	"github.com/remora-storage/remora/doctor"
	"github.com/remora-storage/remora/sidecar/identity"
	"github.com/remora-storage/remora/volume/health"
)

// Examine finds what threatens copies and snapshots, each with what mends it. In privileged mode there are none.
func (c *Cluster) Examine(ctx context.Context) []doctor.Finding {
	s, err := c.state(ctx)
	if errors.Is(err, errNoController) {
		return nil
	}
	var events corev1.EventList
	if err == nil {
		err = c.objects.List(ctx, &events, client.MatchingFields{"reason": health.ReasonUnreachable})
	}
	if err != nil {
		return []doctor.Finding{{Level: doctor.Warns, About: "copies", Text: "cannot be looked at: " + err.Error(),
			Fix: "use an administrator's kubeconfig"}}
	}
	copies := examine(s, events.Items, func(pod *corev1.Pod, set string) string {
		found, err := c.pods.AppsV1().StatefulSets(pod.Namespace).Get(ctx, set, metav1.GetOptions{})
		if err != nil {
			return ""
		}
		return found.Status.UpdateRevision
	})
	return append(copies, examineBuckets(c.bucketProblems(ctx))...)
}

type examination struct {
	*rules.State
	system   string
	findings []doctor.Finding
}

func (e *examination) say(level doctor.Level, about, text, fix string) {
	e.findings = append(e.findings, doctor.Finding{Level: level, About: about, Text: text, Fix: fix})
}

// examine has no I/O but revision, which is that of a StatefulSet's template.
func examine(s *rules.State, unreachable []corev1.Event, revision func(pod *corev1.Pod, set string) string) []doctor.Finding {
	e := &examination{State: s, system: "remora-system"}
	controllers := map[string]bool{} // their nodes
	for _, pod := range s.OwnPods {
		if e.system = pod.Namespace; readyController(pod) {
			controllers[pod.Spec.NodeName] = true
		}
	}
	if len(controllers) == 1 && len(s.Contacts) > 1 {
		e.say(doctor.Warns, "controller", "runs on one node only: if that is lost, its pods wait for minutes",
			"kubectl uncordon another; or see why: kubectl -n "+e.system+" describe pods -l app.kubernetes.io/name=remora-controller")
	} else if len(controllers) == 0 {
		e.say(doctor.Stops, "controller", "none is ready: new volumes wait, and no pod leaves a lost node",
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
		e.say(doctor.Fine, "copies", fmt.Sprintf("every volume has its copies; keepers answer on %d nodes", len(s.Contacts)), "")
	}
	return e.findings
}

func (e *examination) node(c health.Contact) {
	about := "node " + c.Node
	pods := fmt.Sprintf("kubectl -n %s get pods -o wide --field-selector spec.nodeName=%s", e.system, c.Node)
	switch n := e.Nodes[c.Node]; {
	case n.Object == nil:
		return
	case n.Report == nil:
		e.say(doctor.Warns, about, fmt.Sprintf("its plugin does not answer on port %d", health.Port), "see why: "+pods)
	case !n.Report.Keeper:
		e.say(doctor.Warns, about, "has no keeper, and takes no copies", "see why: "+pods)
	}
	const soon = 90 * 24 * time.Hour
	if roots, err := identity.ParseRoots(c.Authority, c.Node); err == nil && roots[0].NotAfter.Sub(e.Now) < soon {
		e.say(doctor.Warns, about, "its certificate authority ends on "+roots[0].NotAfter.Format(time.DateOnly),
			fmt.Sprintf("its plugin renews it when it starts: kubectl -n %s delete pod %s", e.system, c.Pod))
	}
}

func (e *examination) volume(o *v1alpha1.VolumeObject) {
	about := "volume " + o.Namespace + "/" + o.Name
	describe := fmt.Sprintf("kubectl -n %s describe volumes.remora.dev %s", o.Namespace, o.Name)
	fixes := map[string]string{
		"NoMajority":           fmt.Sprintf("see which are away: kubectl remora status -n %s %s", o.Namespace, o.Name),
		rules.ReasonStuck:      "see why: kubectl -n " + e.system + " logs -l app.kubernetes.io/name=remora-keeper --prefix; or kubectl remora evacuate NODE",
		rules.ReasonDegraded:   "bring the node back, or have the copy made elsewhere now: kubectl remora evacuate NODE",
		rules.ReasonTooFew:     "add nodes, or kubectl uncordon those that there are",
		rules.ReasonEvacuating: "add a node, or call it off: kubectl remora evacuate NODE --cancel",
	}
	for _, c := range e.Conditions(o) {
		fix := cmp.Or(fixes[c.Reason], "see its events: "+describe)
		for _, m := range o.Status.Members {
			if strings.Contains(c.Message, "copy on "+m.Node+" ") {
				fix = strings.ReplaceAll(fix, "NODE", m.Node)
			}
		}
		level := doctor.Warns
		if c.Type == v1alpha1.ConditionReady {
			level = doctor.Stops
		}
		if c.Message != "" {
			e.say(level, about, c.Message, fix)
		}
	}
	members := o.Status.Members
	on := func(kind func(map[string]string) bool) (n int) {
		for _, m := range members {
			if node := e.Nodes[m.Node].Object; node != nil && kind(node.Labels) {
				n++
			}
		}
		return n
	}
	if len(members) == 1 && on(replacedByUpgrades)+on(spot) > 0 {
		e.say(doctor.Warns, about, "its only copy is in a node pool that deletes disks when it replaces nodes", growCommand(o))
	} else if len(members) > 1 && 2*on(spot) > len(members) {
		e.say(doctor.Warns, about, "most of its copies are on spot nodes, which go together and without a drain",
			"give class "+o.Spec.Class+" a nodeSelector for lasting nodes, then: kubectl remora evacuate NODE")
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

func (e *examination) pod(pod *corev1.Pod, unreachable []corev1.Event, revision func(*corev1.Pod, string) string) {
	about := "pod " + pod.Namespace + "/" + pod.Name
	cutOff := func(o *v1alpha1.VolumeObject) bool { return o.Status.OwnerUID == string(pod.UID) && !e.Settled(o) }
	if slices.ContainsFunc(unreachable, func(event corev1.Event) bool { return event.InvolvedObject.UID == pod.UID }) &&
		slices.ContainsFunc(e.Volumes, cutOff) {
		e.say(doctor.Stops, about, "its sidecar reaches no keeper",
			"kubectl -n "+pod.Namespace+" edit networkpolicy, and add "+health.EgressRule(e.system))
	}
	set := metav1.GetControllerOf(pod)
	if set == nil || set.Kind != "StatefulSet" || rules.Ready(pod) || pod.DeletionTimestamp != nil {
		return
	}
	if newest := revision(pod, set.Name); newest != "" && newest != pod.Labels["controller-revision-hash"] {
		e.say(doctor.Warns, about, "is not ready, and its StatefulSet waits for that before it gives it the new template",
			fmt.Sprintf("kubectl -n %s delete pod %s", pod.Namespace, pod.Name))
	}
}
