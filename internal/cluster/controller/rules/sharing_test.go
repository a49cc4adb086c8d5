package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// newSharedWorld has the claim "files", which pod db-0 serves on n1.
func newSharedWorld(t *testing.T) *world {
	w := newWorld(t, 4)
	w.Pods, w.Volumes[0].Spec.Claim = nil, "files"
	w.Bound = map[string]*v1alpha1.VolumeObject{"shop/files": w.Volumes[0]}
	w.addSharer("db-0", "n1", running())
	return w
}

func (w *world) addSharer(name, node string, status corev1.PodStatus) *corev1.Pod {
	pod := &corev1.Pod{Status: status, Namespace: "shop", Name: name, UID: types.UID(name),
		Annotations:     map[string]string{spec.KeyStatus: `{}`},
		OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", UID: "web", Controller: new(true)}},
		Spec: corev1.PodSpec{NodeName: node, InitContainers: []corev1.Container{{Name: "remora"}},
			Containers: []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}},
			Volumes: []corev1.Volume{{Name: "data",
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "files"}}}}}
	w.Pods = append(w.Pods, pod)
	return pod
}

func TestABarePodOnALostNodeYieldsItsClaim(t *testing.T) {
	for _, failover := range []v1alpha1.Failover{v1alpha1.FailoverAuto, v1alpha1.FailoverNever} {
		w := newSharedWorld(t)
		shell := w.addSharer("shell", "n1", running())
		shell.OwnerReferences, w.Volumes[0].Status.Guests = nil, []v1alpha1.Guest{{Pod: "shell", UID: "shell"}}
		w.switchOff("n1")
		w.run(time.Minute)
		require.Equal(t, []*corev1.Pod{shell}, w.Pods, "no pod waits for the claim yet")

		w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{Failover: failover}}}
		next := w.addSharer("next", "n2", corev1.PodStatus{Phase: corev1.PodPending})
		w.run(3 * time.Second)
		require.Contains(t, w.Pods, next)
		require.Equal(t, failover == v1alpha1.FailoverNever, len(w.Pods) == 2)
	}
}

func TestAPodOnTheWrongNodeIsRescheduled(t *testing.T) {
	w := newSharedWorld(t)
	pending := corev1.PodStatus{Phase: corev1.PodPending}
	w.addSharer("elsewhere", "n2", pending).Spec.NodeSelector = map[string]string{corev1.LabelHostname: "n2"}
	require.Empty(t, w.run(time.Minute), "its successor could not run on n1 either")
	w.addSharer("apart", "n2", pending)
	require.Equal(t, []string{reasonReunited}, w.run(time.Minute))
	w.addSharer("apart-again", "n2", pending)
	require.Empty(t, w.run(time.Minute), "the workload was just given a chance")
}

func TestAWaitingPodOfAJobIsNotDeleted(t *testing.T) {
	for _, policy := range []corev1.RestartPolicy{corev1.RestartPolicyNever, corev1.RestartPolicyOnFailure} {
		w := newSharedWorld(t)
		pending := corev1.PodStatus{Phase: corev1.PodPending}
		w.addSharer("apart", "n2", pending).Spec.RestartPolicy = policy
		pinned := w.addSharer("pinned", "", pending)
		pinned.Spec.RestartPolicy, pinned.Annotations[spec.KeyStatus] = policy, `{"nodes":["n4"]}`
		require.Empty(t, w.run(time.Minute), "both pods can still start")
		w.taint("n4", "example.com/retired")
		require.Contains(t, w.run(time.Minute), "PodMoved", "the pinned pod can never start")
	}
}

func TestAPodStopsAvoidingAnUnreachableNode(t *testing.T) {
	w := newSharedWorld(t)
	w.Pods = nil
	w.switchOff("n1")
	w.addSharer("next", "", corev1.PodStatus{Phase: corev1.PodPending}).Annotations[spec.KeyStatus] = `{"avoided":["n1"]}`
	require.NotContains(t, w.run(time.Minute), "PodMoved")
	w.taint("n1", corev1.TaintNodeUnreachable)
	require.Contains(t, w.run(time.Minute), "PodMoved")
}

func TestAnOlderPodIsReleasedToAutoscalers(t *testing.T) {
	w := newWorld(t, 3)
	single, own := w.addPod("single", "n1"), w.addPod("own", "n1", "n2", "n3")
	for _, pod := range w.Pods {
		if pod.Annotations[annotationDoNotDisrupt] = "true"; pod.Name != own.Status.OwnerPod {
			pod.Annotations[spec.KeyStatus] = `{"volumes":["data"],"annotations":["karpenter.sh/do-not-disrupt"]}`
		}
	}
	w.run(3 * time.Second)
	for _, pod := range w.Pods {
		keeps := pod.Name == single.Status.OwnerPod || pod.Name == own.Status.OwnerPod
		require.Equal(t, keeps, pod.Annotations[annotationDoNotDisrupt] != "", pod.Name)
	}
}

func TestAClaimOfAnotherDriverDoesNotKeepAutoscalersAway(t *testing.T) {
	// A claim with a class is Remora's, so its Volume may still turn out to have one replica.
	for class, keeps := range map[string]bool{"": false, "local": true} {
		w := newWorld(t, 3)
		pod := w.Pods[0]
		pod.Spec.Containers = []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "logs"}}}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "logs",
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "logs"}})
		pod.Annotations[annotationDoNotDisrupt] = "true"
		pod.Annotations[spec.KeyStatus] = `{"volumes":["data"],"annotations":["karpenter.sh/do-not-disrupt"],` +
			`"provisioned":[{"volume":"logs","class":"` + class + `"}]}`
		w.run(3 * time.Second)
		require.Equal(t, keeps, w.Pods[0].Annotations[annotationDoNotDisrupt] != "", "class %q", class)
	}
}
