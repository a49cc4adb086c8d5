package protection

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Users returns the names of a Volume's owner, guests and clients that have not ended. Unlike
// rules.State.InUse, it can ask the API server, whose answer covers a pod that has just been admitted.
func Users(ctx context.Context, from client.Reader, o *v1alpha1.VolumeObject) (names []string, _ error) {
	for _, user := range volume.Users(o) {
		var pod corev1.Pod
		if err := from.Get(ctx, client.ObjectKey{Namespace: o.Namespace, Name: user.Pod}, &pod); client.IgnoreNotFound(err) != nil {
			return nil, err
		}
		if phase := pod.Status.Phase; string(pod.UID) == user.UID && phase != corev1.PodSucceeded && phase != corev1.PodFailed {
			names = append(names, user.Pod)
		}
	}
	return names, nil
}
