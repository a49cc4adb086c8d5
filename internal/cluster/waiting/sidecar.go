package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
	"github.com/remora-storage/remora/webhook"
)

// sidecarFailure explains a sidecar that cannot be started, keeps exiting, or reports an error.
func (d *diagnosis) sidecarFailure(pod *corev1.Pod) *cause {
	status := sidecarStatus(pod)
	logs := fmt.Sprintf("read its log: kubectl -n %s logs %s -c %s --previous", pod.Namespace, pod.Name, webhook.ContainerName)
	waiting := cmp.Or(status.State.Waiting, &corev1.ContainerStateWaiting{})
	last := cmp.Or(status.State.Terminated, status.LastTerminationState.Terminated, &corev1.ContainerStateTerminated{})
	// A running pod recovers from a single crash within seconds.
	failing := status.State.Running == nil && (status.RestartCount > 1 || waiting.Reason == "CrashLoopBackOff") ||
		pod.Status.Phase == corev1.PodPending && status.RestartCount > 0
	switch {
	case strings.Contains(waiting.Reason, "Image"):
		return stops("make the image available to the node, or correct the webhook's --image and recreate the pod; a private "+
			"registry needs imagePullSecrets in the pod",
			"the image %s of its sidecar is unavailable (%s)", status.Image, waiting.Reason)
	case failing && last.Reason == "OOMKilled":
		return stops("raise sidecar.resources.limits.memory in its VolumeClass, and recreate the pod",
			"its sidecar runs out of memory")
	case failing:
		detail := fmt.Sprintf("exit code %d", last.ExitCode)
		if e := d.newest(pod, nodeEventLifetime, hookOfSidecar); e != nil {
			detail = e.Message
		}
		return fromMessage(finding.Stops, "its sidecar keeps failing: "+detail, logs)
	case status.State.Waiting != nil && begun(status):
		return fromMessage(finding.Stops, fmt.Sprintf("its sidecar cannot be started (%s): %s", waiting.Reason, waiting.Message),
			d.whereToLook(pod))
	}
	return nil
}

func hookOfSidecar(e *corev1.Event) bool {
	return e.Reason == "FailedPostStartHook" && strings.HasSuffix(e.InvolvedObject.FieldPath, "{"+webhook.ContainerName+"}")
}

// sidecarEvent returns the newest error that a pod's sidecar has reported while opening its volumes.
func (d *diagnosis) sidecarEvent(pod *corev1.Pod) *cause {
	volumes := d.volumesOf(pod)
	unopened := func(o *v1alpha1.VolumeObject) bool { return d.openReplica(pod, o) == nil }
	reachesPeers := func(o *v1alpha1.VolumeObject) bool {
		r := d.openReplica(pod, o)
		return r != nil && r.State == report.InSync && r.Leader != "" && voters(o) > 1
	}
	reasons := []string{"DiskFailed", "DiskDamaged"}
	// A replica opens only after its key has arrived and its restore has succeeded.
	if len(volumes) == 0 || slices.ContainsFunc(volumes, unopened) {
		reasons = append(reasons, "KeyUnavailable", health.ReasonRestoreFailed)
	}
	if !slices.ContainsFunc(volumes, reachesPeers) {
		reasons = append(reasons, health.ReasonUnreachable)
	}
	e := d.newest(pod, nodeEventLifetime, oneOf(reasons...))
	if e != nil && e.Reason == health.ReasonUnreachable {
		return stops("if a NetworkPolicy selects the pod, add "+health.EgressRule(d.OwnNamespace),
			"its sidecar cannot reach any keeper")
	}
	return fromEvent(e)
}

// openReplica returns the report of the data replica that a pod's sidecar runs for a Ready volume,
// or nil.
func (d *diagnosis) openReplica(pod *corev1.Pod, o *v1alpha1.VolumeObject) *health.Replica {
	if o.Status.OwnerUID != string(pod.UID) || o.Status.Remote || o.Status.Phase != v1alpha1.VolumeReady {
		return nil
	}
	for _, m := range o.Status.Members {
		if m.Node == pod.Spec.NodeName && !m.Witness && d.runs(o, m) {
			return new(d.Replica(o, m))
		}
	}
	return nil
}
