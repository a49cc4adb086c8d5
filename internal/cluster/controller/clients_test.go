package controller

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

// clientPods serves a Volume, and pods whose names describe their state.
type clientPods struct {
	client.Reader
	stored *v1alpha1.VolumeObject
}

func (c clientPods) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	pod, isPod := into.(*corev1.Pod)
	if !isPod {
		c.stored.DeepCopyInto(into.(*v1alpha1.VolumeObject))
		return nil
	}
	switch key.Name {
	case "running":
		pod.UID = "running"
	case "replaced":
		pod.UID = "another"
	case "succeeded":
		pod.UID, pod.Status.Phase = "succeeded", corev1.PodSucceeded
	case "unreadable":
		return errors.New("timeout")
	default:
		return apierrors.NewNotFound(corev1.Resource("pods"), key.Name)
	}
	return nil
}

func TestOnlyTheAPIServerConfirmsThatAClientIsGone(t *testing.T) {
	stored := volumetest.Shared()
	for _, pod := range []string{"running", "deleted", "replaced", "succeeded", "unreadable", "cached"} {
		stored.Status.Clients = append(stored.Status.Clients, volumetest.Client(pod, "n4"))
	}
	lost := v1alpha1.Client{Pod: "cached", UID: "cached", Node: "n2", Lost: true}
	update := volumetest.Shared(lost)
	require.NoError(t, keepLiveClients(t.Context(), clientPods{stored: stored}, update))
	require.Equal(t, []v1alpha1.Client{volumetest.Client("running", "n4"), volumetest.Client("unreadable", "n4"), lost},
		update.Status.Clients)
	require.Contains(t, update.Labels, volume.NodeLabel("n4"))
}
