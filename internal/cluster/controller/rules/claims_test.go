package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

func mountClaim(pod *corev1.Pod) {
	pod.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "claim"}}}}
	pod.Spec.Volumes = []corev1.Volume{{Name: "claim",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "web"}}}
}

// newClaimWorld is like newWorld, but the pod's volume belongs to the claim "web".
func newClaimWorld(t *testing.T) *world {
	w := newWorld(t, 3)
	mountClaim(w.Pods[0])
	w.Pods[0].Annotations[spec.KeyStatus], w.Volumes[0].Spec.Claim = "{}", "web"
	w.Bound = map[string]*v1alpha1.VolumeObject{"shop/web": w.Volumes[0]}
	return w
}

func (w *world) addClaimPod(name, node string) *corev1.Pod {
	pod := w.Pods[0].DeepCopy()
	pod.Name, pod.UID, pod.Spec.NodeName = name, types.UID(name), node
	w.Pods = append(w.Pods, pod)
	return pod
}

func TestOwnersAndGuestsOfAClaimFailOver(t *testing.T) {
	w := newClaimWorld(t)
	w.addClaimPod("guest", "n1")
	w.switchOff("n1")
	w.run(time.Minute)
	require.Empty(t, w.Pods)
}

func TestAClaimOutlivesItsWorkload(t *testing.T) {
	w := newClaimWorld(t)
	w.Volumes[0].Spec.Reclaim, w.Pods, w.Orphans = v1alpha1.ReclaimDelete, nil, map[types.UID]bool{w.Volumes[0].UID: true}
	w.run(100 * time.Hour)
	require.Len(t, w.Volumes, 1)
}

func TestDataIsKeptWhileAPersistentVolumeNamesIt(t *testing.T) {
	w := newClaimWorld(t)
	o := w.Volumes[0]
	w.Named, o.DeletionTimestamp = map[string]bool{pvc.HandleOf(o).String(): true}, new(metav1.NewTime(w.Now))
	o.Status.Guests = []v1alpha1.Guest{{Pod: "guest", UID: "guest"}}
	w.Pods = []*corev1.Pod{w.addClaimPod("guest", "n1")}
	require.Contains(t, w.run(time.Minute), "DeletionWaits")
	w.Pods = nil
	w.run(100 * time.Hour)
	require.Len(t, w.Tombstones, 1)
	w.Named = nil
	w.run(time.Minute)
	require.Empty(t, w.Tombstones)
}

func TestAClaimIsNotPlacedBeforeItsFirstPod(t *testing.T) {
	w := newWorld(t, 3)
	o := volume.NewObject("shop", "pvc-1", "replicated", 1<<30, 3)
	o.Spec.Claim, o.Status.Replicas = "web", 3
	w.Volumes = append(w.Volumes, o)
	require.Empty(t, w.run(time.Hour))
	require.Empty(t, o.Status.Nodes)
}

func TestAnOutdatedPinIsRemoved(t *testing.T) {
	w := newClaimWorld(t)
	w.addClaimPod("next", "").Annotations[spec.KeyStatus] = `{"nodes":["n1"]}`
	require.Empty(t, w.run(time.Minute))
	w.remove(w.Pods[0])
	require.Equal(t, []string{"PodMoved"}, w.run(time.Minute))
}
