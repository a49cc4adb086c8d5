package controller

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// keepLiveClients puts back the clients that an update of a volume would remove, unless the API
// server confirms that their pods have ended. The rules see only the cache of pods, which can lag for
// any length of time, and a pod that is removed loses its locks.
func keepLiveClients(ctx context.Context, live client.Reader, update *v1alpha1.VolumeObject) error {
	var stored v1alpha1.VolumeObject
	if err := live.Get(ctx, client.ObjectKeyFromObject(update), &stored); err != nil {
		return fmt.Errorf("read the clients of Volume %s: %w", update.Name, err)
	} else if stored.ResourceVersion != update.ResourceVersion {
		return nil // the update will fail with a conflict
	}
	wanted := update.Volume()
	update.Status.Clients = nil
	for _, c := range stored.Status.Clients {
		if kept := wanted.Client(c.UID); kept != nil {
			update.Status.Clients = append(update.Status.Clients, *kept)
		} else if !hasEnded(ctx, live, update.Namespace, c) {
			update.Status.Clients = append(update.Status.Clients, c)
		}
	}
	if !slices.Equal(update.Status.Clients, wanted.Clients) {
		volume.Label(update)
	}
	return nil
}

// hasEnded reports whether a client's pod is certain to have ended. It is false if the pod cannot be read.
func hasEnded(ctx context.Context, live client.Reader, namespace string, c v1alpha1.Client) bool {
	var pod corev1.Pod
	if err := live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: c.Pod}, &pod); err != nil {
		return apierrors.IsNotFound(err)
	}
	return string(pod.UID) != c.UID || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}
