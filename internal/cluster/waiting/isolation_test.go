package waiting

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestIsolatedControllers(t *testing.T) {
	const (
		pending  = "stops pod shop/web: cannot start: claim www is Pending: "
		isolated = pending + "no controller reaches most of the node plugins"
		other    = "warns pod shop/web: cannot start: claim www is Pending: the controller has not provisioned it"
	)
	// All controllers reported their isolation ten minutes ago. change gets one of them.
	after := func(name string, change func(*world, *corev1.Pod), want string) scenario {
		return when(name, func(w *world) {
			w.claim().CreationTimestamp = *w.ago(UnknownAfter)
			unscheduled(w.claimPod("web", "www"), "")
			for node := range w.Nodes {
				pod := w.ownPod("remora-controller-" + node)
				pod.UID = types.UID(pod.Name)
				w.warn(pod, "ControllerIsolated", "").LastTimestamp = *w.ago(10 * time.Minute)
			}
			change(w, w.ownPod("remora-controller-n1"))
		}, want)
	}
	reconnect := func(w *world, uid types.UID, ago time.Duration) {
		w.Reconnections = append(w.Reconnections,
			&corev1.Event{InvolvedObject: corev1.ObjectReference{UID: uid}, LastTimestamp: *w.ago(ago)})
	}
	start := func(w *world, pod *corev1.Pod, ago time.Duration) {
		s := starting()
		s.State.Running.StartedAt = *w.ago(ago)
		pod.Status.ContainerStatuses = append(pod.Status.ContainerStatuses, s)
	}
	check(t,
		after("the claim shows its own cause", func(w *world, _ *corev1.Pod) { w.Claims = nil; w.clone("shop") },
			pending+"its dataSource .* does not exist"),
		after("still isolated", func(w *world, p *corev1.Pod) { start(w, p, time.Hour) }, isolated),
		after("reconnected", func(w *world, p *corev1.Pod) { reconnect(w, p.UID, time.Minute) }, other),
		after("isolated again", func(w *world, p *corev1.Pod) { reconnect(w, p.UID, 11*time.Minute) }, isolated),
		after("a former pod reconnected", func(w *world, _ *corev1.Pod) { reconnect(w, "former", time.Minute) }, isolated),
		after("reconnected, but not ready", func(w *world, p *corev1.Pod) {
			reconnect(w, p.UID, time.Minute)
			p.Status.Conditions = nil
		}, isolated),
		after("restarted", func(w *world, p *corev1.Pod) { start(w, p, time.Minute) }, other),
		after("a proxy restarted", func(w *world, p *corev1.Pod) { start(w, p, time.Hour); start(w, p, time.Minute) }, isolated),
	)
}
