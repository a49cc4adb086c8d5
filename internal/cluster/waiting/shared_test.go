package waiting

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// sharedClaim adds the shared claim "www", whose client "first" runs on n2, and the pending pod "web" on
// n3. The keeper on n1 owns the volume.
func (w *world) sharedClaim() (*corev1.Pod, *v1alpha1.VolumeObject) {
	c, o := w.boundClaim()
	c.Spec.AccessModes, o.Spec.Sharing = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}, v1alpha1.SharingCluster
	o.Status.OwnerPod, o.Status.OwnerUID, o.Status.OwnerSettings = "", "", "{}"
	o.Status.Clients = []v1alpha1.Client{volumetest.Client("first", "n2"), volumetest.Client("web", "n3")}
	running(w.claimPod("first", "www")).Spec.NodeName = "n2"
	pod := w.claimPod("web", "www")
	pod.Spec.NodeName = "n3"
	return pod, o
}

func TestPodsOfSharedClaims(t *testing.T) {
	const web = " pod shop/web: cannot start: "
	shared := func(name string, change func(*world, *corev1.Pod, *v1alpha1.VolumeObject), want ...string) scenario {
		return when(name, func(w *world) { pod, o := w.sharedClaim(); change(w, pod, o) }, want...)
	}
	fenced := func(containerAge time.Duration) func(*world, *corev1.Pod, *v1alpha1.VolumeObject) {
		return func(w *world, pod *corev1.Pod, _ *v1alpha1.VolumeObject) {
			w.warn(running(pod), "VolumeFenced", "released its locks")
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "app",
				State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: *w.ago(containerAge)}}}}
		}
	}
	check(t,
		shared("fenced", fenced(time.Minute), "warns pod shop/web: container app may still have a mount that was fenced"),
		shared("conflict", func(w *world, pod *corev1.Pod, o *v1alpha1.VolumeObject) {
			running(pod)
			w.warn(o, "SharingConflict", "pod web cannot map inode 7")
		}, "warns Volume shop/data-old: pod web cannot map inode 7"),
		shared("fenced and restarted", fenced(2*time.Second)),
		shared("not admitted yet", func(_ *world, _ *corev1.Pod, o *v1alpha1.VolumeObject) { o.Status.Clients = o.Status.Clients[:1] }),
		shared("outdated refusal", func(w *world, pod *corev1.Pod, _ *v1alpha1.VolumeObject) { w.warn(pod, "VolumeRefused", "earlier") }),
		shared("one replica elsewhere", func(_ *world, _ *corev1.Pod, o *v1alpha1.VolumeObject) {
			o.Status.Members, o.Status.Nodes, o.Status.Replicas, o.Status.Grouped = o.Status.Members[:1], o.Status.Nodes[:1], 1, true
		}),
		shared("limit", func(_ *world, _ *corev1.Pod, o *v1alpha1.VolumeObject) {
			o.Status.Clients = nil
			for i := range v1alpha1.MaxClients {
				o.Status.Clients = append(o.Status.Clients, volumetest.Client(fmt.Sprint(i), "n1"))
			}
		}, "stops"+web+"claim www is mounted by 128 pods"),
		shared("no owner", func(w *world, _ *corev1.Pod, _ *v1alpha1.VolumeObject) { w.down("n1") },
			"warns"+web+"no keeper owns Volume data-old: the replica on n1 is on a node that is not ready"),
		shared("no quorum", func(w *world, _ *corev1.Pod, _ *v1alpha1.VolumeObject) {
			clear(w.Nodes["n2"].Report.Replicas)
			clear(w.Nodes["n3"].Report.Replicas)
		}, "stops"+web+"Volume data-old has no quorum"),
		shared("unreachable", func(w *world, pod *corev1.Pod, _ *v1alpha1.VolumeObject) {
			sidecar(pod, starting()).Status.InitContainerStatuses[0].State.Running.StartedAt = *w.ago(time.Minute)
		}, "warns"+web+".*unable to reach the keeper on node n1.*NetworkPolicy"),
		shared("no first keeper", func(w *world, _ *corev1.Pod, o *v1alpha1.VolumeObject) {
			o.Status.Phase, o.Status.Nodes, o.Status.Members = v1alpha1.VolumePending, nil, nil
			w.Nodes["n1"].Report.Keeper = false
		}, "stops"+web+"the new Volume data-old waits for a replica on node n1"),
		shared("guest of a remote mount", func(w *world, pod *corev1.Pod, o *v1alpha1.VolumeObject) {
			first := o.Status.Clients[0]
			pod.Spec.NodeName, o.Spec.Sharing = first.Node, ""
			o.Status.Remote, o.Status.OwnerPod, o.Status.OwnerUID = true, first.Pod, first.UID
			o.Status.Clients, o.Status.Guests = o.Status.Clients[:1], []v1alpha1.Guest{{Pod: pod.Name, UID: string(pod.UID)}}
			clear(w.Nodes["n2"].Report.Replicas)
			clear(w.Nodes["n3"].Report.Replicas)
		}, "stops"+web+"Volume data-old has no quorum"),
		shared("failed restore", func(w *world, _ *corev1.Pod, o *v1alpha1.VolumeObject) {
			o.Status.Phase = v1alpha1.VolumePending
			w.warn(o, health.ReasonRestoreFailed, "no such snapshot")
		}, "stops"+web+"the new Volume data-old: no such snapshot"),
	)
}
