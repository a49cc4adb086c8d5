package waiting

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook"
)

func isClient(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	return new(o.Volume()).Client(string(pod.UID)) != nil
}

// clientLimit explains a scheduled pod that cannot become a client, because the volume has too many.
func clientLimit(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	if len(o.Status.Clients) < v1alpha1.MaxClients || pod.Spec.NodeName == "" {
		return nil
	}
	return stops("run fewer pods, or divide them among several claims",
		"claim %s is mounted by %d pods, which is the limit", o.Spec.Claim, len(o.Status.Clients))
}

// notAttached explains a client, or a guest of its remote mount, that waits because no keeper owns the volume.
func (d *diagnosis) notAttached(pod *corev1.Pod, o *v1alpha1.VolumeObject) *cause {
	if !isClient(pod, o) && !rules.IsGuest(o, pod) {
		return nil
	}
	if o.Status.Phase != v1alpha1.VolumeReady {
		return cmp.Or(d.noReplicas(o, ""), d.notCreated(o))
	}
	if c := d.noQuorum(o, ""); c != nil { // the pod's sidecar serves no replica
		return c
	}
	if down := d.OwnerDown(o); down != nil {
		return warns(cmp.Or(down.Fix, d.keeperLog(o)), "no keeper owns Volume %s: %v, and no other keeper "+
			"has taken over yet", o.Name, down)
	}
	return nil
}

// notCreated explains a new shared volume whose keepers respond. They record their errors on the Volume.
func (d *diagnosis) notCreated(o *v1alpha1.VolumeObject) *cause {
	if e := d.newest(o, controllerEventLifetime, oneOf("TooFewNodes")); e != nil && o.Status.OwnerNode == "" {
		return stops("add a node that suits the class, or lift the restrictions that the message names",
			"the new Volume %s: %s", o.Name, e.Message)
	}
	if e := d.newest(o, nodeEventLifetime, oneOf(health.ReasonRestoreFailed)); e != nil {
		return fromEvent(e).prefixed("the new Volume %s: ", o.Name)
	}
	if from := cmp.Or(o.Status.RestoredFrom, o.Spec.From); from != "" && o.Status.Phase == v1alpha1.VolumePending {
		return warns("wait, or "+d.keeperLog(o), "Volume %s is being restored from %s", o.Name, from)
	}
	return nil
}

// ownerUnreachable explains a client whose running sidecar does not become ready, although its shared
// volume shows no problem. Only the sidecar knows the error, so this is the last cause to consider.
func (d *diagnosis) ownerUnreachable(pod *corev1.Pod) *cause {
	running := sidecarStatus(pod).State.Running
	if running == nil || d.age(running.StartedAt) < Grace {
		return nil
	}
	for _, o := range d.volumesOf(pod) {
		if isClient(pod, o) && o.Status.Phase == v1alpha1.VolumeReady {
			return warns(fmt.Sprintf("read the error: kubectl -n %s logs %s -c %s; if a NetworkPolicy selects the pod, add %s",
				pod.Namespace, pod.Name, webhook.ContainerName, health.EgressRule(d.OwnNamespace)),
				"its sidecar is not ready, and may be unable to reach the keeper on node %s, which owns Volume %s",
				o.Status.OwnerNode, o.Name)
		}
	}
	return nil
}

// fencedClients reports the ready pods that still run a container from before their mount was fenced. A container
// that has restarted because of the fence can be slightly older than the event.
func (d *diagnosis) fencedClients() {
	const eventDelay = 5 * time.Second
	for _, pod := range d.Pods {
		e := d.newest(pod, math.MaxInt64, oneOf("VolumeFenced"))
		if e == nil || MayWait(pod) {
			continue
		}
		isOlder := func(c corev1.ContainerStatus) bool {
			return c.State.Running != nil && lastSeen(e).Sub(c.State.Running.StartedAt.Time) > eventDelay
		}
		if i := slices.IndexFunc(pod.Status.ContainerStatuses, isOlder); i >= 0 {
			d.report(about("pod", pod), warns(fmt.Sprintf("kubectl -n %s delete pod %s", pod.Namespace, pod.Name),
				"container %s may still have a mount that was fenced %v ago, on which all calls fail",
				pod.Status.ContainerStatuses[i].Name, d.Now.Sub(lastSeen(e)).Round(time.Second)))
		}
	}
}

// sharingConflicts reports the shared volumes whose owner has recently refused one pod because of another.
func (d *diagnosis) sharingConflicts() {
	const lifetime = 10 * time.Minute // the owner repeats the event after half of that
	for _, o := range d.Volumes {
		if e := d.newest(o, lifetime, oneOf("SharingConflict")); e != nil {
			d.report(about("Volume", o), fromMessage(finding.Warns, e.Message,
				"let only one pod at a time map the file or lock the directory; see docs/use/shared-volumes.md#memory-maps"))
		}
	}
}

func (d *diagnosis) keeperLog(o *v1alpha1.VolumeObject) string {
	return fmt.Sprintf("read the keepers' logs: kubectl -n %s logs -l %s=remora-keeper --prefix --tail=-1 | grep %s",
		d.OwnNamespace, labelName, o.Name)
}
