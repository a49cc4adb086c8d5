package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestRestoredPodNeverStartsEmpty(t *testing.T) {
	r, restored := newRig(t, nil), map[string]string{volume.LabelRestored: "r"}
	publish := func(name string, change func(*corev1.Pod)) error {
		return r.publishMount(r.api.pod("default", name, "n1", []string{"data"}, change), "data")
	}
	require.ErrorContains(t, publish("a", func(p *corev1.Pod) { p.Labels = restored }), "pod a was restored by a backup tool")
	require.False(t, r.api.get(volumePath("default", "data-a"), &v1alpha1.VolumeObject{}))

	for age, waits := range map[time.Duration]bool{time.Minute: true, 24 * time.Hour: false} { // later, a scale-up
		set := fmt.Sprint("set-", waits)
		r.api.put("/apis/apps/v1/namespaces/default/statefulsets/"+set, metav1.PartialObjectMetadata{
			Labels: restored, CreationTimestamp: metav1.NewTime(time.Now().Add(-age))})
		err := publish(set+"-0", func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set, Controller: new(true)}}
		})
		require.Equal(t, waits, err != nil, "%v", err)
	}

	placeholder := volumetest.Ready("b", "n1")
	placeholder.Namespace, placeholder.Status = "default", v1alpha1.VolumeObjectStatus{}
	r.api.put(volumePath("default", "data-b"), placeholder)
	require.ErrorContains(t, publish("b", nil), "Volume data-b was restored by a backup tool")
	require.NoError(t, publish("b", func(p *corev1.Pod) {
		p.Spec.InitContainers = append(p.Spec.InitContainers,
			corev1.Container{Name: "restore-wait", VolumeMounts: []corev1.VolumeMount{{Name: "data"}}})
	}))
	require.NotEmpty(t, r.api.volume("default", "data-b").Status.Group)
}
