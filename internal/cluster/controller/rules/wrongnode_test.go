package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestAPodFollowsItsOnlyReplica(t *testing.T) {
	claim := func(w *world, pod *corev1.Pod, node string) {
		o := volumetest.Ready("gone", node)
		o.Spec.Claim = "files"
		w.Volumes, w.Bound = append(w.Volumes, o), map[string]*v1alpha1.VolumeObject{"shop/files": o}
		pod.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "files"}}}}
		pod.Spec.Volumes = []corev1.Volume{{Name: "files",
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "files"}}}
	}
	deployment := func(_ *world, pod *corev1.Pod) {
		pod.Name, pod.Labels = "db-5d4f-x7k2p", map[string]string{"pod-template-hash": "5d4f"}
		pod.OwnerReferences[0].Kind, pod.OwnerReferences[0].Name = "ReplicaSet", "db-5d4f"
	}
	for name, c := range map[string]struct {
		change      func(*world, *corev1.Pod)
		rescheduled bool
	}{
		"StatefulSet": {func(*world, *corev1.Pod) {}, true},
		"Deployment":  {deployment, true},
		"claim": {func(w *world, pod *corev1.Pod) {
			pod.Annotations[spec.KeyStatus] = `{}`
			claim(w, pod, "n1")
		}, true},
		"Deployment with a slot on the pod's node": {func(w *world, pod *corev1.Pod) {
			deployment(w, pod)
			o := volumetest.Ready("db-1", "n2")
			o.Status.OwnerPod, o.Status.OwnerUID = pod.Name, string(pod.UID)
			w.Volumes = append(w.Volumes, o)
		}, false},
		"on the right node":        {func(_ *world, pod *corev1.Pod) { pod.Spec.NodeName = "n1" }, false},
		"no controller":            {func(_ *world, pod *corev1.Pod) { pod.OwnerReferences = nil }, false},
		"cordoned node":            {func(w *world, _ *corev1.Pod) { w.Nodes["n1"].Object.Spec.Unschedulable = true }, false},
		"no node has both volumes": {func(w *world, pod *corev1.Pod) { claim(w, pod, "n3") }, false},
		"three replicas": {func(w *world, _ *corev1.Pod) {
			w.Volumes[0] = volumetest.Ready("db-0", "n1", "n2", "n3")
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			w.Pods, w.Volumes = nil, nil
			w.addPod("db-0", "n1")
			pod := w.Pods[0]
			pod.UID, pod.Spec.NodeName, pod.Status = "next", "n2", corev1.PodStatus{Phase: corev1.PodPending}
			c.change(w, pod)
			if events := w.run(time.Minute); c.rescheduled {
				require.Contains(t, events, reasonReunited)
			} else {
				require.Contains(t, w.Pods, pod, events)
			}
		})
	}
}
