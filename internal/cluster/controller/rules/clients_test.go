package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/volumetest"
)

// newClientsWorld has a shared volume on n1 to n3, with the clients a on n2 and b on n4.
func newClientsWorld(t *testing.T) (*world, *v1alpha1.VolumeObject) {
	w := newWorld(t, 4)
	o := volumetest.Shared(volumetest.Client("a", "n2"), volumetest.Client("b", "n4"))
	w.Pods, w.Volumes = nil, []*v1alpha1.VolumeObject{o}
	for _, c := range o.Status.Clients {
		w.Pods = append(w.Pods, &corev1.Pod{Status: running(), Spec: corev1.PodSpec{NodeName: c.Node},
			Namespace: "shop", Name: c.Pod, UID: types.UID(c.UID)})
	}
	require.Empty(t, w.run(time.Minute))
	return w, o
}

func TestAClientStaysUntilItsPodIsGone(t *testing.T) {
	w, o := newClientsWorld(t)
	require.Equal(t, "a,+1", o.Status.Summary.Pod)
	b := w.Pods[1]
	for range 3 {
		w.remove(b)
		w.run(clientGoneAfter - time.Second)
		require.Len(t, o.Status.Clients, 2, "the cache of pods may lag")
		w.Pods = append(w.Pods, b)
		w.run(time.Second)
	}
	b.DeletionTimestamp, b.Status.Conditions = new(metav1.NewTime(w.Now)), nil
	w.run(time.Minute)
	require.Len(t, o.Status.Clients, 2, "a terminating pod can still write")

	b.UID = "another pod of the same name"
	w.run(clientGoneAfter + time.Second)
	require.Equal(t, []v1alpha1.Client{volumetest.Client("a", "n2")}, o.Status.Clients)
}

func TestAClientIsLostOnlyWhileItsNodeIs(t *testing.T) {
	w, o := newClientsWorld(t)
	w.stale["n4"] = true
	require.NotContains(t, w.run(2*time.Minute), "ClientLost", "a stale Lease is only one signal")
	require.False(t, o.Status.Clients[1].Lost)

	w.unheard = "n4"
	require.Contains(t, w.run(2*time.Second), "ClientLost")
	require.Equal(t, []v1alpha1.Client{volumetest.Client("a", "n2"), {Pod: "b", UID: "b", Node: "n4", Lost: true}}, o.Status.Clients)
	require.NotContains(t, w.run(time.Minute), "ClientLost")

	w.stale["n4"], w.unheard = false, ""
	w.run(2 * time.Second)
	require.Equal(t, volumetest.Client("b", "n4"), o.Status.Clients[1])
}

func TestASharedVolumeIsNotDeletedUnderItsClients(t *testing.T) {
	w, o := newClientsWorld(t)
	o.Finalizers, o.DeletionTimestamp = []string{v1alpha1.FinalizerData}, new(metav1.NewTime(w.Now))
	require.Equal(t, []string{"DeletionWaits"}, w.run(time.Minute))
	require.Contains(t, w.reported, warning("DeletionWaits", "the volume is in use by pod a and will be deleted after that pod"))
	w.Pods = nil
	w.run(time.Minute)
	require.Empty(t, w.Volumes)
}
