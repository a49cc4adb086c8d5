package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOnlyAnEarlierContainerHasADeadMount(t *testing.T) {
	remount := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		container, volume string
		started           time.Duration // relative to the remount; 0 means that the container is not running
		dead              bool
	}{
		"earlier":        {"app", "data", -time.Minute, true},
		"restarted":      {"app", "data", time.Second, false},
		"exited":         {"app", "data", 0, false},
		"another volume": {"app", "logs", -time.Minute, false},
		"the sidecar":    {sidecarName, "data", -time.Minute, false},
	} {
		status := corev1.ContainerStatus{Name: c.container}
		if c.started != 0 {
			status.State.Running = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(remount.Add(c.started))}
		}
		pod := &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{status}},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: c.container, VolumeMounts: []corev1.VolumeMount{{Name: c.volume}}}}}}
		require.Equal(t, c.dead, mountedSince(pod, "data", remount), name)
	}
}
