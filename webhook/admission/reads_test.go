package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// slowReader takes a second for each Get. Every claim exists and is unbound, and every list is empty.
type slowReader struct{ gets atomic.Int64 }

func (r *slowReader) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	r.gets.Add(1)
	time.Sleep(time.Second)
	into.SetName(key.Name)
	switch o := into.(type) {
	case *corev1.PersistentVolumeClaim:
		o.Spec.StorageClassName = new("fast")
	case *storagev1.StorageClass:
		o.Provisioner = pvc.Driver
	}
	return nil
}

func (*slowReader) List(context.Context, client.ObjectList, ...client.ListOption) error { return nil }

// requireRounds checks the number of reads that f makes, and how many rounds of reads it waits for.
func requireRounds(t *testing.T, reads, rounds int, f func(t *testing.T, live *slowReader)) {
	synctest.Test(t, func(t *testing.T) {
		live, began := &slowReader{}, time.Now()
		f(t, live)
		require.Equal(t, time.Duration(rounds)*time.Second, time.Since(began))
		require.EqualValues(t, reads, live.gets.Load())
	})
}

func TestReadsForManyClaims(t *testing.T) {
	for n, rounds := range map[int]int{4: 2, 40: 4} {
		requireRounds(t, n+1, rounds, func(t *testing.T, live *slowReader) {
			pod := &corev1.Pod{Name: "p", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}}}
			pod.APIVersion, pod.Kind = "v1", "Pod"
			var names []string
			for i := range n {
				name, app := fmt.Sprint("c", i), &pod.Spec.Containers[0]
				names = append(names, name)
				pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name,
					PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}})
				app.VolumeMounts = append(app.VolumeMounts, corev1.VolumeMount{Name: name, MountPath: "/" + name})
			}
			req := admission.Request{Operation: admissionv1.Create, Namespace: "ns"}
			var err error
			req.Object.Raw, err = json.Marshal(pod)
			require.NoError(t, err)
			h := &pods{mode: webhook.Node, classes: &classes{cached: live}, places: placement{live: live}}
			found, err := h.provisionedClaims(t.Context(), req)
			require.NoError(t, err)
			require.Len(t, found, n)
			for i, c := range found {
				require.Equal(t, names[i], c.Volume)
				require.Equal(t, spec.ReplicatedClass, c.Class)
			}
		})
	}
}

func TestReadsForManySlots(t *testing.T) {
	for n, rounds := range map[int]int{4: 1, 40: 3} {
		requireRounds(t, n, rounds, func(t *testing.T, live *slowReader) {
			slots := map[int]*v1alpha1.VolumeObject{}
			for i := range n {
				slots[i] = &v1alpha1.VolumeObject{Status: v1alpha1.VolumeObjectStatus{OwnerPod: fmt.Sprint("p", i), OwnerUID: "gone"}}
			}
			p := &placement{live: live}
			_, err := p.choose(t.Context(), "ns", slots, v1alpha1.EngineReplicated, n)
			require.NoError(t, err)
			require.Len(t, p.found, n)
		})
	}
}
